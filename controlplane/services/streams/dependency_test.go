package streams_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestStreamWaitsForItsDependencies(t *testing.T) {
	t.Parallel()
	c, _ := inprocess.StreamCluster(t)
	w := c.Worker("w1", inprocess.NewLiveSet())
	inprocess.Stream{Every: 20 * time.Millisecond, Report: uploadSegments(t.Context(), w.API)}.Install(w)
	release, runStream := make(chan struct{}), w.Work
	w.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		if as.Stream {
			return runStream(ctx, as)
		}
		return inprocess.BlockUntil(release, inprocess.Success(nil))(ctx, as)
	}
	w.Start()
	batch := c.WaitRunning(c.Submit(inprocess.CopyPlan("load", "file://a", "file://b", "a")).Id).Id
	submit := func(p *plan.Plan, kind string, change *v1.StreamChange) (*v1.Run, error) {
		req := c.Request(p)
		req.Inputs, req.Stream = nil, change
		req.Terms = &v1.RunTerms{Dependencies: []*v1.JobDependency{{Kind: kind, Run: batch}}}
		return c.Runs().Submit(c.Context(), req)
	}
	follower, fallback := inprocess.StreamPlan("follower", 2), inprocess.StreamPlan("fallback", 2)
	waiting, err := submit(follower, "afterok", nil)
	stranded, strandedErr := submit(fallback, "afternotok", nil)
	if err := errors.Join(err, strandedErr); err != nil {
		t.Fatal(err)
	}
	if _, err := c.SubmitStream(follower, nil); !errors.Is(err, errs.Conflict) {
		t.Errorf("a second run of the waiting pipeline: got %v, want Conflict", err)
	}
	if _, err := submit(follower, "afterok", &v1.StreamChange{Replace: true}); !errors.Is(err, errs.Invalid) {
		t.Errorf("a replacement with dependencies: got %v, want Invalid", err)
	}
	other := c.MustSubmitStream(inprocess.StreamPlan("other", 2), nil) // The scheduler passes the waiting streams meanwhile.
	c.WaitCheckpoint(other, 1)
	if r, err := c.Runs().Get(c.Context(), &v1.GetRunRequest{Id: waiting.Id}); err != nil || r.State != "pending" || !strings.Contains(r.Reason, batch) {
		t.Errorf("before its dependency has ended, the stream is %v: %v", r, err)
	}

	close(release)
	c.WaitCheckpoint(waiting.Id, 2)
	if r := c.AwaitRun(stranded.Id, "ended", func(r *v1.Run) bool { return r.Ended != nil }); r.State != "cancelled" || !strings.Contains(r.Reason, "never") {
		t.Errorf("the stream whose dependency has failed is %v", r)
	}
	c.WaitCheckpoint(c.MustSubmitStream(fallback, nil), 1)
}
