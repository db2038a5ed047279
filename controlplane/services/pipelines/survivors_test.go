package pipelines_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func crash() inprocess.Exit { return inprocess.Exit{Exit: &v1.SliceExit{Reason: "signal", Signal: 9}} }

func (s *scalingCluster) grow(run *v1.Run, workers int) *v1.Run {
	s.T.Helper()
	s.report(run, &v1.TaskReport{Want: int32(workers)})
	return s.awaitWorkers(run, workers)
}

// awaitWorkerState waits until all workers are in a state, which may be after the end of the run.
func (s *scalingCluster) awaitWorkerState(run *v1.Run, state string) {
	s.T.Helper()
	s.Eventually("workers that are "+state, func() error {
		now, err := s.Runs().Get(s.Context(), &v1.GetRunRequest{Id: run.Id})
		if err != nil {
			return err
		}
		for _, worker := range now.Regions[1:] {
			if worker.State != state {
				return fmt.Errorf("the run has %v", worker)
			}
		}
		return nil
	})
}

func TestWorkersOutliveTheirCoordinator(t *testing.T) {
	s := newScalingCluster(inprocess.OneNode(t), 3, nil)
	run := s.grow(s.start(plan.Requires{}), 2)
	for range lifecycle.MaxRetries - 1 {
		s.exits <- crash()
		run = s.awaitEpoch(run, run.Regions[0].Epoch+1)
		next := s.awaitAssignment(run.Regions[0].Slices[0], func(x *v1.SliceScaling) bool { return x.SavesWork && len(x.Workers) == 2 })
		for _, worker := range run.Regions[1:] {
			s.awaitAssignment(worker.Slices[0], func(x *v1.SliceScaling) bool {
				return bytes.Contains(x.Peers, netip.MustParseAddr(next.Address).AsSlice())
			})
		}
	}
	s.exits <- crash()
	s.awaitWorkers(s.awaitEpoch(run, run.Regions[0].Epoch+1), 0) // The last attempt starts afresh.
}

func TestWorkersEndWithTheirCoordinator(t *testing.T) {
	for name, exit := range map[string]*v1.SliceExit{
		"it runs out of memory": {Reason: "oom"},
		"a source has changed":  {Reason: "failed", Kind: "conflict"},
		"the run fails":         {Reason: "failed", Kind: "invalid"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScalingCluster(inprocess.OneNode(t), 2, nil)
			run := s.grow(s.start(plan.Requires{}), 1)
			s.exits <- inprocess.Exit{Exit: exit}
			s.awaitWorkerState(run, "done")
			if remains := s.forget(); strings.Contains(remains, "shuffle files") {
				t.Errorf("forget reports %q after the workers have exited", remains)
			}
		})
	}
}

func TestSurvivorGivesWayToTheNextCoordinator(t *testing.T) {
	s := newScalingCluster(inprocess.OneNode(t), 3, nil)
	run := s.grow(s.start(plan.Requires{Memory: 900 * mib}), 2)
	s.drain(run.Regions[0].Slices[0].Node)
	s.exits <- crash()
	run = s.awaitEpoch(run, 3)
	s.awaitAssignment(run.Regions[0].Slices[0], func(x *v1.SliceScaling) bool { return len(x.GetWorkers()) == 1 })
}

// The run is cancelled while its next coordinator waits for the capacity of a survivor, whose node does not answer.
func TestSurvivorsEndWithTheirRun(t *testing.T) {
	c := inprocess.New(t) // with leases that outlast the test
	c.Leases = runs.DefaultTiming(10)
	c.Bootstrap()
	c.PutHerd("analytics", nil)
	s := newScalingCluster(c, 3, nil)
	run := s.grow(s.start(plan.Requires{Memory: 900 * mib}), 2)
	for _, worker := range run.Regions[1:] {
		s.agents[worker.Slices[0].Node].SetPartitioned(true)
	}
	s.drain(run.Regions[0].Slices[0].Node)
	s.exits <- crash()
	s.AwaitRun(run.Id, "waits for its next attempt", func(r *v1.Run) bool { return r.Regions[0].Epoch == 3 })
	if _, err := s.Runs().Cancel(s.Context(), &v1.CancelRunRequest{Id: run.Id}); err != nil {
		t.Fatal(err)
	}
	if remains := s.forget(); strings.Count(remains, "shuffle files") != 2 {
		t.Errorf("forget reports %q, want both workers", remains)
	}
	s.awaitWorkerState(run, "stopping")
}

// forget returns what the command reports as remaining.
func (s *scalingCluster) forget() (remains string) {
	s.T.Helper()
	stream, err := v1.NewForgettingServiceClient(s.Operator()).Forget(s.Context(), &v1.ForgetRequest{Herd: "analytics", Values: []string{"ann"}})
	for err == nil {
		var res *v1.ForgetResponse
		res, err = stream.Recv()
		remains += res.GetRemains()
	}
	if !errors.Is(err, io.EOF) {
		s.T.Fatal(err)
	}
	return remains
}
