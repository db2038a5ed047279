package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func (w *workload) upload(data []byte) string {
	ctx := w.t.Context()
	digest, err := untilAnswered(ctx, func() (string, error) { return inprocess.Upload(ctx, w.api, herd, data) })
	w.must(err)
	return digest
}

// planOf returns a plan with one region, which clusters of the previous release also accept.
func planOf(slices int, milliCPU int64) *plan.Plan {
	p := inprocess.SlicesPlan(slices, plan.Requires{MilliCPU: milliCPU, Memory: 64 << 20}, plan.Affinity{})
	p.Version = releasedVersion
	p.Params = []plan.Param{{Name: "seconds", Type: "int", Default: "1"}}
	return p
}

// uploadPipelines uploads a pipeline with one slice, and one with two slices that need a node each.
func (w *workload) uploadPipelines() {
	for _, p := range []*plan.Plan{planOf(1, 500), planOf(2, 2100)} {
		w.bundles = append(w.bundles, w.upload(inprocess.BundleOf(w.t, p)))
	}
	row := []byte(`{"a":"1"}` + "\n")
	w.input = &v1.RunInput{Block: "in", File: "in.jsonl", Digest: w.upload(row), Size: int64(len(row))}
}

func (w *workload) submitRun(ctx context.Context, bundle string, seconds int) (string, error) {
	run, err := call(ctx, v1.NewRunServiceClient(w.api).Submit, &v1.SubmitRunRequest{
		Herd: herd, BundleDigest: bundle, Inputs: []*v1.RunInput{w.input}, Params: map[string]string{"seconds": fmt.Sprint(seconds)},
	})
	if err != nil {
		return "", err
	}
	w.event("run %s is submitted, for %d s", run.Id, seconds)
	w.record(func() { w.runs = append(w.runs, run.Id) })
	return run.Id, nil
}

func (w *workload) submitRandomRun(ctx context.Context, r *rand.Rand) error {
	id, err := w.submitRun(ctx, pick(r, w.bundles), r.IntN(15))
	if err != nil || r.IntN(8) > 0 {
		return err
	}
	time.Sleep(upTo(r, 5*time.Second))
	w.event("run %s is cancelled", id)
	w.record(func() { w.cancelled[id] = true })
	_, err = call(ctx, v1.NewRunServiceClient(w.api).Cancel, &v1.CancelRunRequest{Id: id})
	return unlessConflict(err)
}

func (w *workload) submitStream() {
	p := planOf(1, 500)
	p.Name = "counter"
	p.Stream = &plan.Stream{CheckpointInterval: time.Second, QualityPeriod: time.Hour}
	p.Blocks[0].URI, p.Blocks[0].Connector = "nats://broker.invalid/in", &plan.ConnectorInfo{}
	for i := range p.Blocks {
		p.Blocks[i].Flow = &plan.Flow{}
	}
	run, err := v1.NewRunServiceClient(w.api).Submit(w.t.Context(), &v1.SubmitRunRequest{Herd: herd, BundleDigest: w.upload(inprocess.BundleOf(w.t, p))})
	w.must(err)
	w.stream = run.Id
}

func (w *workload) awaitRun(id, what string, done func(*v1.Run) bool) (run *v1.Run) {
	w.await("run "+id+" to "+what, func(ctx context.Context) (err error) {
		run, err = v1.NewRunServiceClient(w.api).Get(ctx, &v1.GetRunRequest{Id: id})
		if err == nil && !done(run) {
			return fmt.Errorf("it is %s: %s %v", run.State, run.Reason, run.Regions)
		}
		return err
	})
	return run
}

func hasEnded(r *v1.Run) bool { return r.Ended != nil }

// output downloads everything that a run has committed.
func (w *workload) output(run *v1.Run) string {
	var text strings.Builder
	ctx := w.t.Context()
	for _, out := range run.Outputs {
		for _, part := range out.Parts {
			chunks, err := receiveAll(v1.NewArtifactServiceClient(w.api).Download(ctx, &v1.DownloadBlobRequest{Digest: part.Digest}))
			w.must(err)
			for _, chunk := range chunks {
				text.Write(chunk.Data)
			}
		}
	}
	return text.String()
}

// checkRuns checks that each batch run has committed the output of its last attempt once, or nothing at all.
func (w *workload) checkRuns() {
	list, err := call(w.t.Context(), v1.NewRunServiceClient(w.api).List, &v1.ListRunsRequest{Herd: herd, WithoutJobs: true, Limit: 500})
	w.must(err)
	for _, run := range list.Runs {
		if run.Id != w.stream && !slices.Contains(w.runs, run.Id) {
			w.violation("a repeated request has created run %s", run.Id)
		}
	}
	for _, id := range w.runs {
		run := w.awaitRun(id, "end", hasEnded)
		output := w.output(run)
		wroteOutput := func(e execution) bool {
			return e.id == output && e.attempt == run.Regions[0].Epoch && !e.completed.IsZero()
		}
		switch {
		case run.State == "succeeded" && slices.ContainsFunc(w.oracle.executionsOf(id), wroteOutput):
		case run.State == "cancelled" && w.cancelled[id] && output == "":
		default:
			w.violation("run %s is %s (%s), with the output %q", id, run.State, run.Reason, output)
		}
	}
}

// checkStream checks that the stream still makes progress, stops it, and checks that it has written each number once.
func (w *workload) checkStream() {
	now := time.Now()
	w.awaitRun(w.stream, "commit a checkpoint", func(r *v1.Run) bool { return r.Stream.GetCommitted().AsTime().After(now) })
	_, err := call(w.t.Context(), v1.NewStreamServiceClient(w.api).Stop, &v1.StopStreamRequest{Id: w.stream})
	w.must(err)
	run := w.awaitRun(w.stream, "end", hasEnded)
	var want strings.Builder
	for n := range run.Stream.Checkpoint {
		fmt.Fprintln(&want, n+1)
	}
	if got := w.output(run); got != want.String() {
		w.violation("after %d checkpoints, the stream has written %q", run.Stream.Checkpoint, got)
	}
}
