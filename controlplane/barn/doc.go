// Package barn is the replicated store of the control plane. It is an ordered key-value map that changes only
// through commands that a majority of the control nodes have stored on disk.
//
// The package owns the Raft group and its log, the in-memory map, the on-disk copy of the map (the "tables"),
// watches, snapshots, membership, request deduplication and the audit log. Other packages register command handlers
// for their own state in a Registry. Barn runs those handlers, but does not interpret their data.
//
// # Guarantees
//
//   - An acknowledged write survives the loss of any minority of the disks, and the crash of any number of
//     processes. It is applied exactly once, however often the caller retries, because the response is stored under
//     the principal and request ID.
//   - A linearizable read sees every write that was acknowledged before the read began. A stale read must be
//     requested explicitly, and sees a consistent earlier state of one replica.
//   - A command and its audit record are a single log entry. A rejected command changes nothing, but still gets an
//     audit record.
//   - A failed fsync terminates the process (Config.Fatal) before any write that depended on it is acknowledged. A
//     hung fsync makes the replica give up leadership. So does a slow or nearly full disk, if another is much better.
//   - From state version 5 on, a backup is restored on all replicas or on none, and each value in the tables has a
//     checksum. Damaged tables are rebuilt from the snapshot and the log. Replicas compare hashes of their state.
//   - A replica whose log is damaged, or whose state differs from the majority's, copies the leader's (see rebuild.go).
//   - After PadLog and Purge, no file of a replica has a value that was deleted before (see purge.go).
//
// Barn never reads a clock, a random number or the network while it applies a command. It interprets only its own
// keys, which start with /audit/ or \x00.
//
// # Write path
//
// Propose encodes the command and passes it to Raft, which stores it in the log of a majority (raft-wal, one fsync
// per append). Every replica then applies the command to its map, and the leader responds.
//
// The tables are a single bbolt file. They are flushed about every 500 ms, in one transaction that contains the
// changes of many entries and the index of the last one. A crash loses only the changes that have not been flushed,
// and those are still in the log. On start, the replica loads the map from the tables and Raft replays the log.
// Entries at or below the tables' index are skipped.
//
// Recovery depends on one invariant: the log is never truncated beyond the tables' index. A truncation that overtook
// the periodic flush would leave acknowledged writes in neither the log nor the tables. Raft calls FSM.Snapshot
// before every truncation, so Snapshot flushes the tables first.
//
// We rejected the alternative of writing the tables in Apply. It costs two more fsyncs per write, because bbolt
// syncs its data pages and its meta page separately: 0.47 ms instead of 0.15 ms on the build machine.
//
// # Read path
//
// Readers use immutable copies of the map, so they never block a write. A leader can be replaced without noticing
// it, and its map then lacks the new leader's writes. Two rules prevent a linearizable read from returning such a
// map:
//
//   - A new leader serves no reads until it has applied a barrier entry of its own term, which proves that it has
//     applied everything that earlier leaders committed.
//   - Each read waits until a majority has acknowledged a request that was sent after the read began.
//     raft.VerifyLeader alone is not sufficient, because it also counts delayed acknowledgements of older requests;
//     see ackTransport.
//
// # Handlers
//
// A handler is a deterministic function of the map, the command's payload and its Meta. The proposer chooses the
// command's timestamp and every ID in it. Once a handler has been released, its behaviour for that kind and version
// must not change. Different behaviour requires a new version.
//
// Most payloads, results and values are JSON. JSONHandler, Table, Get and Put encode and decode them for their owners.
package barn
