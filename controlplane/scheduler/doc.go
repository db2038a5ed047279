// Package scheduler decides which node runs which slice, and when.
//
// It owns one pure function, Place; State, the in-memory index that Place reads; and Queue, which orders what waits. It
// promises: the same State and groups give the same answer; a group (a region) is placed
// whole or not at all; no node, herd quota, limit or constraint is ever exceeded; and where a
// group is not placed, every slice of it has a reason for each node that was considered.
// On clusters of up to exhaustiveNodes nodes a group that fits is found unless the search
// needs more than searchBudget steps; beyond that the search looks at the least loaded
// nodes first and then, once, at all of them.
//
// Groups are placed in the order given, each on what the earlier ones left. A batch job that does not fit keeps nodes
// from later groups (backfill.go) and may end running ones (preempt.go), and so does a pipeline with a QOS or a time limit.
// Policy holds the operators' rules for both.
//
// # Scoring
//
// Load spreads: among the nodes where a slice of a pipeline fits, it goes to the one whose dominant
// share (the greatest of cpu, memory and disk, as a fraction of the node's capacity) is
// the least after placing it; among equals to the one with fewer slices of the same run,
// and then to the first by name. Slices that must share a node are placed as one unit, and
// greater units before lesser ones, as in first-fit decreasing. A job takes the nodes with the least free CPU that have room,
// which keeps whole nodes free for large jobs.
//
// It reads no clock, does no I/O and uses no randomness or map order. It never decides
// what time it is, or what is lost, drained or done: the caller says so in State.
//
// Time, policy and fair share are inputs, so backfill can be replayed, and expected starts and `runink simulate` run
// the same code ahead. One number, the tier, decides both order and preemption: with separate lists of who preempts
// whom, a preempted job could have the higher priority and take its room back.
package scheduler
