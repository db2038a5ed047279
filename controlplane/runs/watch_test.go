package runs

import (
	"encoding/json"
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/internal/plan"
)

// Each new state reaches who watches, and the final one ends the watch, whether its changes
// come while it waits or were there before the observer of this term began.
func TestWatchSeesEachState(t *testing.T) {
	m := runstest.New(t)
	mgr := New(Config{Barn: m.Barn, Directory: runstest.Directory()})
	mgr.plans.put(runstest.Bundle, &plan.Plan{Blocks: []plan.Block{{Name: "b"}}}, 0)
	tm := &term{m: mgr, ctx: t.Context(), placement: mgr.newLoop()}
	mgr.setTerm(tm)
	for _, id := range []string{"r", "other"} {
		spec := model.Spec{ID: id, Name: "t", Herd: "h", BundleDigest: runstest.Bundle, Regions: 1, Slices: []model.SliceSpec{{Name: "s"}}}
		if err := m.Do(lifecycle.CmdSubmit, lifecycle.Submission{Spec: spec}, nil); err != nil {
			t.Fatal(err)
		}
	}
	seen, watched := make(chan string), make(chan error, 1)
	go func() {
		watched <- mgr.Watch(t.Context(), "r", func(r *apiv1.Run) error {
			seen <- r.State
			return nil
		})
	}()
	if s := <-seen; s != model.RunPending {
		t.Fatalf("first %s", s)
	}
	if err := m.Do(lifecycle.CmdCancel, lifecycle.Cancellation{Run: "r"}, nil); err != nil {
		t.Fatal(err)
	}
	observed := make(chan error, 1)
	go func() { observed <- tm.observe(t.Context()) }()
	if s := <-seen; s != model.RunCancelled {
		t.Fatalf("then %s", s)
	}
	if err := <-watched; err != nil {
		t.Fatal(err)
	}
	go func() {
		watched <- mgr.Watch(t.Context(), "other", func(r *apiv1.Run) error {
			seen <- r.State
			return nil
		})
	}()
	if s := <-seen; s != model.RunPending {
		t.Fatalf("of another run first %s", s)
	}
	if err := m.Do(lifecycle.CmdCancel, lifecycle.Cancellation{Run: "other"}, nil); err != nil {
		t.Fatal(err)
	}
	if s := <-seen; s != model.RunCancelled {
		t.Fatalf("of another run then %s", s)
	}
	if err := <-watched; err != nil {
		t.Fatal(err)
	}
	if len(tm.watchers.all) > 0 {
		t.Errorf("%d watchers are left", len(tm.watchers.all))
	}
}

func TestWatchers(t *testing.T) {
	var w watchers
	a, stopA := w.add("r")
	b, stopB := w.add("r")
	c, stopC := w.add("s")
	told := func(changed <-chan struct{}) bool {
		select {
		case <-changed:
			return true
		default:
			return false
		}
	}
	w.tell("r")
	w.tell("r") // one word for both
	w.tell("nobody's")
	if !told(a) || !told(b) || told(a) || told(c) {
		t.Error("not those of one run, once")
	}
	stopA()
	w.tellAll()
	if told(a) || !told(b) || !told(c) {
		t.Error("not those who are left")
	}
	stopB()
	stopC()
	if len(w.all) > 0 {
		t.Errorf("%v is left", w.all)
	}
}

func TestPhaseOf(t *testing.T) {
	for _, phase := range []string{model.RunPending, model.RunRunning, model.RunCommitting, model.RunSucceeded, model.RunFailed, model.RunCancelled} {
		b, err := json.Marshal(model.State{Phase: phase, Reason: `of "phase":"failed"`, Regions: []model.RegionState{{Phase: model.RegionDone}}})
		if err != nil {
			t.Fatal(err)
		}
		if got := phaseOf(b); got != phase {
			t.Errorf("%s: %q", phase, got)
		}
	}
	for text, want := range map[string]string{
		`{"regions":[{"phase":"done"}],"phase":"running"}`: model.RunRunning, // of a version that writes it elsewhere
		`{"phase":"run\u006eing"}`:                         model.RunRunning,
		`{"phase":`:                                        "",
		``:                                                 "",
	} {
		if got := phaseOf([]byte(text)); got != want {
			t.Errorf("%s: %q", text, got)
		}
	}
}

func TestChangedRun(t *testing.T) {
	for key, want := range map[string]string{
		model.StatePrefix + "r": "r", model.SliceKey("r", "s"): "r", model.SpecPrefix + "r": "", model.PlacedKey("n", "r", "s"): "", model.NodePrefix + "r": "",
	} {
		if run, ok := changedRun(barn.Event{Key: key}); run != want && ok || ok != (want != "") {
			t.Errorf("%s: %q, %t", key, run, ok)
		}
	}
}
