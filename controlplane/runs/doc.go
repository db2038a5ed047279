// Package runs serves runs and agents on a control node. Its parts are packages of their own:
//
//	model      what Barn stores
//	admission  whether a submission is accepted
//	placement  where and when a run gets its nodes
//	lifecycle  how runs and nodes change, as commands of Barn
//
// This package connects them to the outside: the calls of users, the sessions and leases of agents, logs, the commit of a
// run whose slices are done, and retention.
//
// It promises (ARCHITECTURE.md, "Promises"):
//   - One live attempt: a slice is known to be dead when its node's agent reported its
//     exit, when its node came with a new boot id, or when the node was silent for
//     (L+K)(1+ε) on this leader's monotonic clock, counted from the later of the last
//     acknowledged heartbeat and the barrier of this leadership.
//   - A submission is one entry. The same request id of the same principal is the same run.
//
// What is on a node is level-triggered: DesiredState is always the whole list, computed
// from Barn. A leader that dies at any point leaves nothing in memory that its successor
// needs; what the successor lacks (leases) it waits out.
//
// It never decides who may do what.
//
// The leader passes an order to upgrade on to the node and stores only its audit record, so a node that was away does
// not come back to an old order.
package runs
