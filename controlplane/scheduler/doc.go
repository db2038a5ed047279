// Package scheduler decides which node runs which slice, and when.
//
// It has three main parts: Place, a pure function that assigns slices to nodes; State, the in-memory index that
// Place reads; and Queue, which orders the waiting groups. A group is one region of a run.
//
// # Invariants
//
//   - The same State and groups always produce the same result.
//   - A group is placed atomically: either all of its slices get a node, or none does.
//   - No placement exceeds a node's capacity, a herd's quota or a limit, or violates a constraint.
//   - If a group is not placed, the result gives the reasons by slice, for each node that was considered.
//   - On a cluster of up to exhaustiveNodes nodes, a group that fits is placed unless the search needs more than
//     searchBudget steps. On a larger cluster the search tries the least loaded nodes first, and then makes one
//     attempt with all nodes.
//
// # Determinism
//
// `runink replay` must reproduce a recorded decision in another process, possibly on another architecture. A clock,
// a random number, Go's map order or floating-point rounding could each change the result. The package therefore
// reads no clock, does no I/O, and uses neither randomness nor map order. It visits nodes in a defined order
// (index.go) and scores them with integers (resources.go).
//
// The current time, the policy and the fair-share factors are inputs. The caller also records in State which nodes
// are lost or drained and which slices have finished. Backfill can therefore be replayed too, and start-time
// forecasts and `runink simulate` run the same code with a simulated clock.
//
// # Order, backfill and preemption
//
// Groups are placed in the order given, and each sees the capacity that the earlier ones left. A batch job that does
// not fit holds nodes so that later groups cannot delay it (backfill.go), and it may preempt running groups
// (preempt.go). A pipeline with a QOS or a time limit does the same. Policy contains the operator's rules for both
// mechanisms.
//
// A single number, the tier, determines both queue order and preemption. The rejected alternative is a separate list
// of which classes may preempt which. With such a list, a preempted job could have the higher priority and take back
// the capacity it had just lost.
//
// # Scoring
//
// Pipelines are spread across nodes. Of the nodes on which a slice fits, the scheduler picks the one with the lowest
// dominant share after placement. The dominant share is the highest of CPU, memory and disk use, each as a fraction
// of the node's capacity. Ties go to the node with fewer slices of the same run, and then to the first node by name.
// Slices that must share a node are placed as one unit, and larger units are placed first, as in first-fit
// decreasing. A node that holds the input of a slice comes before all others.
//
// Jobs are packed. A job takes the nodes with the lowest weight, and then the least free CPU, on which it fits. This
// keeps entire nodes free for large jobs. If its slices do not fit, its tasks may be divided among the nodes that have
// capacity (division.go).
//
// Both prefer nodes below one switch (topology.go).
package scheduler
