// Package schedules runs pipelines on a calendar schedule, or when tables change. It owns the table of schedules in Barn, the logic
// that decides which runs are due, and the loop on the leader that submits them.
//
// Each due time produces at most one run, even across leader changes, because the submission's request ID is derived
// from the schedule and the due time. The same holds for a change of tables (triggers.go), and for each attempt of a
// partition (partitions.go). A due time produces no run only if the schedule's rules skip it or the submission is
// rejected. The schedule then records the reason.
//
// A project's schedules are replaced together, in one log entry (projects.go).
//
// The package does not execute runs itself. It submits each run on behalf of the schedule's owner, with the same
// checks as a manual submission.
package schedules
