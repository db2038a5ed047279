// Package placement is the leader's loop that finds places for waiting runs.
//
// It follows Barn to keep the scheduler's State and Queue up to date, and proposes what the scheduler decides: placements,
// preemptions, and moves off nodes that are drained or maintained. It keeps the last decisions for `runink replay`:
// the changes between passes and one state before them, because a copy of the state would cost more than a pass.
//
// Package lifecycle validates each placement again, so a loop that is behind can cause a refusal and nothing worse. A new
// leader needs nothing of the loop before it.
package placement
