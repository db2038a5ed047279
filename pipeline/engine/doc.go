// Package engine runs the blocks of one slice of a plan. The same code runs on a laptop (package local) and in a
// cluster (package runtime).
//
// The engine interprets the plan. Package planner binds the plan's steps to operators, which the engine uses only
// through the interfaces of package operator. Rows are held in the column batches of package vector.
//
// # Guarantees
//
//   - The output, including the rejected rows and their order, depends only on the input and the plan. It never
//     depends on the number of workers, on timing, on available memory, or on which worker processed a chunk.
//     However, data that no output needs may stay unread (unread.go), and an error in it then does not fail the run.
//   - A failed batch run publishes nothing. A streaming run publishes only the rows of committed checkpoints, except
//     to at-least-once sinks.
//   - Every row is written, rejected with a reason, or counted as dropped. No row is lost silently.
//
// The engine never opens a network connection or starts a process, and it knows nothing about the cluster.
//
// # Workers and ordering
//
// A slice is divided into stages (graph.go), which run one after another, each with all workers. The input of a
// stage is split into chunks. One worker decodes a chunk and pushes its rows through every fused step, in batches
// whose boundaries depend only on the file. Workers finish in any order, so each chunk has a sequence number, and a
// reorder buffer (reorder.go) passes the results to the sinks and outgoing edges in sequence. The stages of a
// recursive query repeat (loop.go).
//
// # Backpressure
//
// Workers can run only a fixed number of chunks ahead of the oldest unfinished chunk, and their buffered output is
// also limited (backpressure.go). A slow sink therefore slows down the source. The exception is an edge whose reader
// has not started yet. Blocking the producer of that edge could deadlock the pipeline, so the frames spill to disk
// (package exchange).
//
// # Tasks
//
// A batch slice can also run as many tasks, in several processes (package tasks). Divide (division.go) describes its
// stages. RunTask (task.go) runs one stage on a contiguous part of that stage's input, with operators of its own, and
// writes whatever leaves the stage to channels (segment.go, capture.go). Reading the tasks' channels in task order
// restores the order of the stream, so the results equal those of the whole slice.
//
// # Subpackages
//
// The engine imports the following subpackages, which do not import the engine:
//
//   - files cuts sources into chunks and writes outputs.
//   - exchange carries frames between slices and stages.
//   - shuffle stores the channels of tasks.
//   - streaming decides what a streaming run reads and when it takes a checkpoint. It calls back through
//     streaming.Engine (stream.go).
package engine
