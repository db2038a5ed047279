// Package schedules runs pipelines by calendar. It owns the table of schedules in Barn, the decision what is
// due, and the loop on the leader that submits the runs.
//
// It promises: each due time gives one run at most, whatever leaders come and go, because the request id of a
// submission is made of the schedule and the time. A time that gives no run is one that the schedule's rules
// skip, or whose submission was refused; then the schedule says why.
//
// It does not run anything itself: a run is submitted as if its owner did it by hand, with the same checks.
package schedules
