package runs

import (
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/controlplane/scheduler"
)

// stagedRun is a run whose slice "rows" writes the staged sink "out", and whose publisher has checked that sink.
type stagedRun struct {
	*runstest.Machine
	t *testing.T
}

var (
	exitSuccess     = model.Exit{Reason: model.ExitSuccess}
	exitKilled      = model.Exit{Reason: model.ExitKilled}
	exitInvalid     = model.Exit{Reason: "exit", Code: 1, Kind: "invalid", Message: "bad row", Hint: "correct it"}
	exitUnavailable = model.Exit{Reason: "exit", Code: 1, Kind: "unavailable", Message: "no route"}
)

func newStagedRun(t *testing.T) stagedRun {
	t.Helper()
	return newRunWithSink(t, model.Sink{Block: "out", URI: "s3://b/out.csv", Staged: true})
}

func newRunWithSink(t *testing.T, sink model.Sink) stagedRun {
	t.Helper()
	r := stagedRun{runstest.WithSinks(t, []model.Sink{sink}, model.SliceSpec{Name: "rows", Sinks: []string{"out"}}, model.SliceSpec{Name: "publish-out", Region: 1, Publish: "out"}), t}
	if err := r.Barn.RaiseStateVersion(t.Context(), 5); err != nil {
		t.Fatal(err)
	}
	r.place(1)
	r.exit(1, exitSuccess)
	r.place(0)
	return r
}

var stagedSlices = []string{"rows", "publish-out"}

func (r stagedRun) state() model.State {
	_, st := r.Run(r.t)
	return st
}

func (r stagedRun) place(region int) {
	r.t.Helper()
	group := lifecycle.PlacedGroup{Run: "r", Region: region, Epoch: r.state().Regions[region].Epoch, Assign: []scheduler.Assignment{{Slice: stagedSlices[region], Node: "a"}}}
	r.Must(r.t, lifecycle.CmdPlace, lifecycle.Placement{Groups: []lifecycle.PlacedGroup{group}})
}

func (r stagedRun) exit(region int, exit model.Exit) {
	r.t.Helper()
	report := lifecycle.SliceReport{Run: "r", Slice: stagedSlices[region], Epoch: r.state().Regions[region].Epoch, Phase: model.SliceExited, Exit: &exit}
	r.Must(r.t, lifecycle.CmdStatus, lifecycle.StatusReport{Node: "a", Boot: "b", Slices: []lifecycle.SliceReport{report}})
}

func (r stagedRun) wantPublisherAttempt(want uint64) {
	r.t.Helper()
	v, st := r.Run(r.t)
	spec, err := new(model.Cache).Spec(v, "r")
	if err != nil {
		r.t.Fatal(err)
	}
	if got := attemptOf(spec, &st, 1); got != want {
		r.t.Errorf("the publisher of a run that is %s shows attempt %d, want %d", st.Phase, got, want)
	}
}

func TestCheckingASinkIsNotAnAttempt(t *testing.T) {
	r := newStagedRun(t)
	r.wantPublisherAttempt(1)
	r.exit(0, exitSuccess)
	r.Must(t, lifecycle.CmdCommit, lifecycle.Manifest{Run: "r", Epochs: []uint64{1, 1}})
	r.wantPublisherAttempt(1)
	r.place(1)
	r.exit(1, exitUnavailable)
	r.Must(t, lifecycle.CmdPublish, lifecycle.Publication{Run: "r"})
	r.wantPublisherAttempt(2)
}

func TestManifestIsNotOfferedAsRows(t *testing.T) {
	spec := &model.Spec{Sinks: []model.Sink{{Block: "staged", Staged: true}, {Block: "copied", KeepsCopy: true}, {Block: "stored"}}}
	var st model.State
	for _, sink := range spec.Sinks {
		st.Outputs = append(st.Outputs, model.Output{Block: sink.Block, Parts: []model.Part{{Rows: 3, Digest: "sha256:1"}}})
	}
	v, _ := newStagedRun(t).Run(t)
	run, err := toRun(new(model.Cache), v, spec, &st, 0, true)
	if err != nil || len(run.Outputs) != len(spec.Sinks) {
		t.Fatal(run, err)
	}
	for _, o := range run.Outputs {
		if o.Rows != 3 || (o.Parts[0].Digest == "") != (o.Block == "staged") {
			t.Errorf("output = %v, want three rows, and a digest unless it is staged", o)
		}
	}
}

// However a run with a staged sink ends before its commit, its publisher runs once more, after the other slices are
// dead. The run then has the first cause as its reason.
func TestAbortPrecedesTheEnd(t *testing.T) {
	for name, tt := range map[string]struct {
		end           func(stagedRun)
		phase, reason string
	}{
		"a slice fails": {func(r stagedRun) { r.exit(0, exitInvalid) }, model.RunFailed, "bad row"},
		"a quality rule fails": {func(r stagedRun) {
			r.exit(0, exitSuccess)
			r.Must(r.t, lifecycle.CmdFail, lifecycle.Failure{Run: "r", Reason: "too few rows"})
		}, model.RunFailed, "too few rows"},
		"it is cancelled": {func(r stagedRun) {
			r.Must(r.t, lifecycle.CmdCancel, lifecycle.Cancellation{Run: "r"})
			if st := r.state(); st.Abort == nil || st.Abort.IsDiscarding {
				r.t.Fatalf("state while the slice is alive = %+v, want an abort that waits", st)
			}
			r.exit(0, exitKilled)
		}, model.RunCancelled, "cancelled by test"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newStagedRun(t)
			tt.end(r)
			r.Must(t, lifecycle.CmdCancel, lifecycle.Cancellation{Run: "r"}) // too early to end the abort
			st := r.state()
			if st.Phase != model.RunRunning || st.Abort == nil || !st.Abort.IsDiscarding || st.Regions[1].Phase != model.RegionPending {
				t.Fatalf("state = %+v, want a pending publisher that discards", st)
			}
			if err := r.Do(lifecycle.CmdCommit, lifecycle.Manifest{Run: "r", Epochs: []uint64{1, 2}}, nil); err == nil {
				t.Error("an aborting run was committed")
			}
			r.wantPublisherAttempt(1)
			r.place(1)
			r.exit(1, exitUnavailable)
			r.Must(t, lifecycle.CmdPublish, lifecycle.Publication{Run: "r"})
			r.place(1)
			r.exit(1, exitSuccess)
			r.wantPublisherAttempt(2)
			v, st := r.Run(t)
			if _, live := v.Get(model.LivePrefix + "r"); live || st.Phase != tt.phase || !strings.Contains(st.Reason, tt.reason) || st.Abort != nil || st.StagedLeft != nil {
				t.Errorf("final state = %+v (live: %t), want %s because of %q, with nothing left", st, live, tt.phase, tt.reason)
			}
		})
	}
}

// A run whose publisher cannot discard, or is cancelled while it commits, ends and records what it may have left.
func TestStagedOutputThatRemains(t *testing.T) {
	for name, end := range map[string]func(stagedRun){
		"the abort keeps failing": func(r stagedRun) {
			r.exit(0, exitInvalid)
			for range lifecycle.MaxRetries + 1 {
				r.Must(r.t, lifecycle.CmdPublish, lifecycle.Publication{Run: "r"})
				r.place(1)
				r.exit(1, exitUnavailable)
			}
		},
		"the commit is cancelled": func(r stagedRun) {
			r.exit(0, exitSuccess)
			r.Must(r.t, lifecycle.CmdCommit, lifecycle.Manifest{Run: "r", Epochs: []uint64{1, 1}})
			r.Must(r.t, lifecycle.CmdCancel, lifecycle.Cancellation{Run: "r"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newStagedRun(t)
			end(r)
			if st := r.state(); !st.Final() || !slices.Equal(st.StagedLeft, []string{"out"}) {
				t.Errorf("final state = %+v, want a finished run that has left files of sink out", st)
			}
		})
	}
}

func TestLostStagedOutput(t *testing.T) {
	for _, tt := range []struct {
		version     uint16
		kind, phase string
	}{{6, "not_found", model.RunFailed}, {6, "invalid", model.RunPublishing}, {5, "not_found", model.RunPublishing}} {
		r := newStagedRun(t)
		if err := r.Barn.RaiseStateVersion(t.Context(), tt.version); err != nil {
			t.Fatal(err)
		}
		r.exit(0, exitSuccess)
		r.Must(t, lifecycle.CmdCommit, lifecycle.Manifest{Run: "r", Epochs: []uint64{1, 1}})
		r.place(1)
		r.exit(1, model.Exit{Reason: "exit", Code: 1, Kind: tt.kind, Block: "out", Message: "the staged files are missing"})
		if st := r.state(); st.Phase != tt.phase || !strings.Contains(st.Reason, "the staged files are missing") {
			t.Errorf("%+v: the run is %s: %s", tt, st.Phase, st.Reason)
		}
	}
}

// Only tasks stage a sink that keeps a copy, so a run that was never resized has nothing to remove.
func TestSmallRunWithACopyEndsAtOnce(t *testing.T) {
	r := newRunWithSink(t, model.Sink{Block: "out", URI: "s3://b/out.csv", KeepsCopy: true})
	r.exit(0, exitInvalid)
	if st := r.state(); st.Phase != model.RunFailed || st.StagedLeft != nil {
		t.Errorf("state = %+v, want a failed run that has left nothing", st)
	}
}
