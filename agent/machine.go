package agent

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/agent/hardware"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/keeper"
)

// Machine is what a session needs from the hardware and the keeper. Simulated nodes have their own implementation.
type Machine interface {
	// Describe returns a Hello with the boot ID and the capacity.
	Describe() (*apiv1.Hello, error)
	// Capabilities and SetDeadline are the methods of keeper.Client.
	Capabilities(context.Context) (*keeper.Capabilities, error)
	SetDeadline(context.Context, time.Duration) (time.Duration, error)
}

type realMachine struct {
	*keeper.Client
	dir string
}

func (m realMachine) Describe() (*apiv1.Hello, error) { return hardware.DescribeNode(m.dir) }

// RunIdle is Run for a simulated node, which has no keeper and must not be assigned slices. It only makes the calls
// to the leader.
func (a *Agent) RunIdle(ctx context.Context) error {
	defer a.wg.Wait()
	a.runCtx = ctx
	a.wg.Go(func() { a.jobs.ServeStepCalls(ctx) })
	var g errgroup.Group
	g.Go(func() error { return a.jobs.ReportUsage(ctx) })
	g.Go(func() error { return a.maintainSession(ctx) })
	return g.Wait()
}
