// Package runs serves run requests and agent sessions on a control node. The core logic is in subpackages:
//
//	model      the data that Barn stores
//	admission  whether a submission is accepted
//	placement  where and when a run gets its nodes
//	lifecycle  state changes of runs and nodes, as Barn commands
//
// This package connects them to the outside world. It handles user requests, agent sessions and leases, logs, the
// commit of runs whose slices are done, and retention.
//
// It guarantees (see "Promises" in ARCHITECTURE.md):
//   - One live attempt. A slice is considered dead only when its node's agent has reported its exit, the node has
//     reconnected with a new boot ID, or the node has been silent for Timing.LostAfter on this leader's monotonic
//     clock. The silence is measured from the last acknowledged heartbeat or from the Raft barrier that began this
//     leader's term, whichever is later. See leaseTable for the protocol. A job is given up only after its
//     outage timeout, and may then still be running unless it is fenced (see model.Outage).
//   - A submission is a single Raft entry. Repeating a request ID as the same principal returns the same run.
//
// Node state is level-triggered: a DesiredState is always the complete list of slices, computed from Barn. The
// leader can therefore die at any point without losing in-memory state that its successor needs. The successor does
// not know the leases, so it waits for them to expire.
//
// The package does not authorize requests.
//
// The leader forwards an upgrade request to the node and stores only the audit record, so a node that was offline
// never acts on a stale request.
package runs
