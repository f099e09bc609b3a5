package mutations

var ofWitnesses = []mutation{
	{
		name:     "a witness deletes what only one full node has",
		file:     "cluster/witness.go",
		old:      "lowest = min(lowest, node.AppliedIndex)",
		new:      "lowest = max(lowest, node.AppliedIndex)",
		caughtBy: in("cluster", "WitnessKeepsWhatAFullNodeLacks"),
	},
	{
		name:     "a witness deletes whatever it has applied",
		file:     "cluster/witness.go",
		old:      "floor := i.stored.Load() + 1",
		new:      "floor := uint64(1 << 62)",
		caughtBy: in("cluster", "WitnessKeepsWhatAFullNodeLacks"),
	},
	{
		name:     "a witness deletes beside a single full node",
		file:     "cluster/witness.go",
		old:      "return full, len(full) > len(witnesses)",
		new:      "return full, len(full) >= len(witnesses)",
		caughtBy: in("cluster", "WhatAWitnessMayDelete"),
	},
	{
		name:     "a witness sends a snapshot above the floor",
		file:     "cluster/raftstore/snapshots.go",
		old:      "visible = s.snapshotBelow(s.Floor())",
		new:      "visible = s.baseSnapshot()",
		caughtBy: in("cluster", "WitnessCannotUpdateAnOldBackup"),
	},
}
