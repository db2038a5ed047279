// Package engine runs the blocks of one slice of a plan: on a laptop (RunLocal) and in a
// cluster (package runtime) with the same code.
//
// The plan is data. Package planner binds its steps, which the engine knows only by the interfaces
// of package operator, and rows are batches of package vector.
//
// It promises:
//   - Work travels in chunks. One worker carries a chunk through decoding and every fused step,
//     in batches whose boundaries depend on the file alone. Sinks and edges take chunks in
//     the order of their sequence.
//   - The output, rejected rows and their order included, depends on the input and the
//     plan only: never on the number of workers, timing, memory, or which worker had a chunk.
//   - Nothing is published by a run that fails.
//   - A row is written, rejected with a reason, or counted as dropped; none disappears.
//
// It never opens a network connection, knows no cluster and starts no process.
package engine

// ChunkSize is the unit of work in bytes of source. Record n of a file belongs to chunk
// offset(n)/ChunkSize. Measured: 128 KiB to 1 MiB are within 3 % of each other.
const ChunkSize = 256 << 10
