package config_test

import "testing"

func TestWitnessNeedsPeersAndAReserve(t *testing.T) {
	checkErrors(t, [][2]string{
		{"node:\n  witness: true", `line 2: node.witness: a witness cannot run alone`},
		{
			"node: {witness: true}\ncluster: {join: [a:1]}\nstorage: {min_free_bytes: 63MiB}",
			`line 3: storage.min_free_bytes: expected at least 64MiB on a witness`,
		},
	})
}
