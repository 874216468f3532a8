// Package storage is a node's data directory: its identity, Raft log, stable store and snapshots,
// with their checksums, compaction and free space.
//
// [Open] checks everything that raft will rely on before raft sees it.  Damage is reported as
// [ErrDamaged], and an error of the disk stops the node, never the process.
//
//	LOCK              held while a process uses the directory
//	node.json         [Identity], which also names the kind of log store
//	raft.db           raft-boltdb: log entries, term and vote
//	last-index        a lower bound of the last index
//	raft.db.journalN  with [WAL]: the journal with the newest entries, see package wal
//	snapshots/        raft's file snapshot store
//	topics/           events of durable topics, see package segments
//
// Package raftext lists where this package changes raft's behaviour.
package storage
