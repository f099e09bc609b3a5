package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const (
	simulatorPackage = "test/prompeer/sim"
	storePackage     = "test/prompeer/store"
)

// simulator is the path of a compiled test binary of the simulator.
type simulator string

// buildSimulators compiles the working tree's simulator into dir twice: with its own product, and with a commit's.
func buildSimulators(ctx context.Context, dir, commit string) (tree, base simulator, err error) {
	source := filepath.Join(dir, "source")
	copied := filepath.Join(source, simulatorPackage)
	tree = simulator(filepath.Join(dir, "tree"))
	base = simulator(filepath.Join(dir, "base"))
	for _, command := range [][]string{
		{"git", "archive", "--prefix=source/", "--output", source + ".tar", commit},
		{"tar", "-C", dir, "-xf", source + ".tar"},
		{"rm", "-rf", copied, filepath.Join(source, storePackage)},
		{"cp", "-R", simulatorPackage, storePackage, filepath.Dir(copied)},
		{"go", "test", "-C", simulatorPackage, "-c", "-ldflags=-w", "-o", string(tree)},
		{"go", "test", "-C", copied, "-c", "-ldflags=-w", "-o", string(base)},
	} {
		if out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
			return "", "", fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, out)
		}
	}
	return tree, base, nil
}

// run runs one world in its own process, so that a panic or a deadlock fails only that world.
func (s simulator) run(ctx context.Context, seed uint64) findings {
	cmd := exec.CommandContext(ctx, string(s),
		"-test.run=^TestSeeds$", "-test.timeout=10m", "-findings", "-seeds=1", fmt.Sprint("-first-seed=", seed))
	cmd.Env = append(os.Environ(), "TMPDIR="+filepath.Dir(string(s)))
	out, err := cmd.CombinedOutput()
	var found findings
	if err == nil {
		firstLine, _, _ := strings.Cut(string(out), "\n")
		err = json.Unmarshal([]byte(firstLine), &found)
	}
	if err == nil {
		return found
	}
	if ctx.Err() == nil {
		fmt.Fprintf(os.Stderr, "%d: %s: %v\n%.3000s\n", seed, filepath.Base(string(s)), err, out)
	}
	return findings{aborted: 1}
}
