// Package lifecycle is the state machine of runs and nodes: the commands that Barn applies on every replica, from a
// submission through placements, reports and retries to the commit.
//
// It promises (ARCHITECTURE.md, "Promises"):
//   - Recovery: a region is placed whole, by one entry that is validated again here. When one of its slices fails, all others
//     are told to stop. Only when every one is known to be dead does the epoch grow and the region wait for a place again.
//   - Output once: a run succeeds by one entry, CmdCommit, that names every region's epoch and the digest of every part.
//
// It counts the use of jobs and pipelines for fair share, in the entries that place and end them.
//
// Its handlers read no clock and keep nothing in memory. It never chooses a node, and never decides that one is lost.
//
// The entry that places a slice also chooses its GPUs, so an agent keeps no allocation that a restart could lose.
//
// What a connector writes is an artifact of the run until the commit, and is published afterwards by a slice of its
// own. So the commit stays the one decision. Publications are repeated until they succeed or the run is given up, and
// connectors recognize a repetition by its id.
package lifecycle
