package job

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
)

// fakeNode has a leader from a given time on, which accepts only step records.
type fakeNode struct {
	workload.Node
	grpc.ClientConnInterface
	ctx        context.Context
	leaderFrom time.Time
	steps      []uint32
}

func (n *fakeNode) Context() context.Context      { return n.ctx }
func (n *fakeNode) Connected() bool               { return time.Now().After(n.leaderFrom) }
func (n *fakeNode) API() grpc.ClientConnInterface { return n }

func (n *fakeNode) Invoke(_ context.Context, _ string, req, _ any, _ ...grpc.CallOption) error {
	n.steps = append(n.steps, req.(*apiv1.RecordStepRequest).Step.Number)
	return nil
}

func TestNextAgentSendsSpooledSteps(t *testing.T) {
	for superseded, want := range map[bool][]uint32{false: {0, 1, 2}, true: nil} {
		synctest.Test(t, func(t *testing.T) {
			node, dir := &fakeNode{ctx: t.Context(), leaderFrom: time.Now().Add(time.Minute)}, t.TempDir()
			rn := &Runner{node: node}
			first := rn.NewJob(fakeAttempt{dir: dir}, &apiv1.SliceAssignment{})
			for number := range uint32(3) {
				if err := first.recordStep(t.Context(), &apiv1.RecordStepRequest{Step: &apiv1.JobStep{Number: number}}); err != nil {
					t.Fatal(err)
				}
			}
			rn.NewJob(fakeAttempt{dir: dir, superseded: superseded}, &apiv1.SliceAssignment{}).Release()
			if !slices.Equal(node.steps, want) {
				t.Errorf("superseded: %t; the leader got the steps %v, want %v", superseded, node.steps, want)
			}
		})
	}
}
