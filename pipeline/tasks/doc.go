// Package tasks runs a batch plan as many tasks on a changing set of processes.
//
// The process of one of the plan's slices is the Coordinator. It runs the engine's stages one after another (stages.go), and divides
// each of them into tasks once the sizes of its inputs are known. A Worker runs tasks and stores their outputs in
// shuffle files, from which later tasks fetch them, until the coordinator has them deleted (sweep.go). The coordinator
// has a Worker of its own, so a run never depends on a worker.
//
// If the plan has several slices, they run one after another, except that a costly step overlaps the stage before it
// (overlap.go). Each has its own workers, and a home: the process that the control plane starts for the slice itself
// (slices.go). A slice that cannot be divided is one task on its home.
// The steps of a slice stay open between tasks (pool.go), and the tasks of user code are sized by time (paced.go).
//
// Workers outlive a coordinator. They keep its journal (journal.go) and spares of the homes' outputs (saving.go). The next
// coordinator takes them over (succession.go), and adopts the finished tasks (replay.go, relisting.go).
//
// # Guarantees
//
//   - The outputs have the same rows, in the same order, as those of the undivided slice. The counts are equal too.
//     Dead letters are the same, but may be in another order, and have no line after the first range of a file. None of
//     this depends on the number of workers. The
//     exceptions are a step of user code with @parallel(key=), which keeps only the order within each key, and a table
//     with plan.Staging.IgnoresOrder.
//   - A run fails if the undivided slice would. If several rows fail it, the error may name a later one, because all
//     rows pass the steps before a looked-up join first. max_rejected= is checked after the whole source is read.
//   - Only one attempt of a task counts. Every task that reads a task's output reads equal rows, even if a Go step
//     returns other rows each time (recovery.go).
//   - The slice's parts are written only after the last task. The part of a staged sink lists what the attempts that
//     count have staged (staging.go). Any other part holds the rows, which tasks encode unless they are few (stored.go).
//
// # Row order
//
// A stream is a list of task outputs, and its order is their concatenation. Each way of dividing a step keeps it so:
//
//   - A source is divided into contiguous shares.
//   - A join never moves the rows of its first input. A small second input is sent to every process. Otherwise each
//     task sends its distinct keys to the partitions of the second input, and receives the matching rows. A key that
//     half of the rows have is therefore looked up once by each task, and causes no skew.
//   - A blocking step exports its state with the rows' positions. Groups are merged by the hash of their key (buckets.go). The
//     results are then divided into ranges of whatever determines their order, using a sample. That second shuffle is
//     omitted if no output depends on the order (engine.StageInfo.AnyOrder).
//
// Hashing both inputs of a join, as most engines do, was rejected because restoring the order would take a second
// shuffle of all columns.
//
// The package opens no connections: the caller supplies a Client for each peer (see package tasknet).
package tasks
