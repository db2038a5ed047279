package agent

import (
	"context"
	"os"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// workload is what differs between the slice of a pipeline and a batch job. An attempt calls the methods in this order.
// A new agent begins where the record has left off, so it may skip launch, or all up to finish.
type workload interface {
	// change takes the leader's newest assignment. It may be called at any time, and does not block.
	change(as *apiv1.SliceAssignment)
	// launch brings together what the slice needs, and has the keeper start it. Each of its steps may be repeated.
	launch(ctx context.Context, as *apiv1.SliceAssignment) (*keeper.Handle, error)
	// attend serves the running slice until stop is called, and hears its messages before they are acknowledged.
	// pidfd is nil if the slice has ended already.
	attend(ctx context.Context, pidfd *os.File) (hear func(*slicechan.Up), stop func())
	// instruct begins to send the changes of the assignment to the slice, until ctx ends.
	instruct(ctx context.Context, conn *slicechan.Conn)
	// warn asks an unwanted slice to end, and calls kill if it does not. If warn returns false, the caller kills it at once.
	warn(ctx context.Context, kill func(context.Context) error) bool
	// finish runs after the slice's end. It returns the cause of a failure that the slice could not report, or nil.
	finish(ctx context.Context, exit *keeper.Exit) (*slicechan.Fail, error)
	// release gives back what the slice has held of the node. The leader hears of the end after it, and places the next one.
	release()
	// exit tells the leader how the slice has ended.
	exit(e *keeper.Exit, r *record) *apiv1.SliceExit
}
