package runs

import (
	"errors"
	"fmt"
	"testing"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/runstest"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
)

// A run never references a garbage-collected part, whose files are about to be removed. The region runs again
// instead, and the part from that attempt is kept.
func TestCollectedPartIsNotReferenced(t *testing.T) {
	m := runstest.WithRun(t, model.SliceSpec{Name: "s"})
	part := model.Part{Block: "out", Slice: "s", Digest: "sha256:" + fmt.Sprintf("%064d", 2)}
	attempt := func(epoch uint64) model.State {
		t.Helper()
		m.Must(t, lifecycle.CmdPlace, lifecycle.Placement{Groups: []lifecycle.PlacedGroup{{Run: "r", Epoch: epoch, Assign: []scheduler.Assignment{{Slice: "s", Node: "a"}}}}})
		m.Must(t, lifecycle.CmdStatus, lifecycle.StatusReport{Node: "a", Boot: "b", Slices: []lifecycle.SliceReport{{
			Run: "r", Slice: "s", Epoch: epoch, Phase: model.SliceExited, Exit: &model.Exit{Reason: model.ExitSuccess}, Parts: []model.Part{part},
		}}})
		v, st := m.Run(t)
		if referred := artifacts.IsReferencedBy(v, part.Digest, "r"); referred != (st.Phase == model.RunCommitting) {
			t.Fatalf("phase = %s, part referenced = %t; want a reference only in the committing phase", st.Phase, referred)
		}
		return st
	}
	st := attempt(1)
	if st.Phase != model.RunRunning || st.Regions[0].Epoch != 2 || st.Regions[0].Retries != 0 {
		t.Fatalf("state after a garbage-collected part = %+v, want running at epoch 2 with no retries", st)
	}
	m.Must(t, artifacts.CmdRegister, map[string]any{"digest": part.Digest, "size": 1, "herd": "h"})
	if st := attempt(2); st.Phase != model.RunCommitting {
		t.Fatalf("state after a stored part = %+v, want committing", st)
	}
}

// A slice can report a part that another node has stored only if that node has held it for the same output.
func TestHeldParts(t *testing.T) {
	digest := func(n int) string { return fmt.Sprintf("sha256:%064d", n) }
	winner, loser, foreign := digest(2), digest(3), digest(4)
	for name, c := range map[string]struct {
		part    model.Part
		commits bool
	}{
		"held":             {model.Part{Block: "out", Digest: winner, Bytes: 1}, true},
		"not held":         {model.Part{Block: "out", Digest: foreign, Bytes: 1}, false},
		"of another block": {model.Part{Block: "other", Digest: winner, Bytes: 1}, false},
		"of another size":  {model.Part{Block: "out", Digest: winner, Bytes: 2}, false},
	} {
		m := runstest.WithSinks(t, []model.Sink{{Block: "out"}, {Block: "other"}}, model.SliceSpec{Name: "s"})
		if err := m.Barn.RaiseStateVersion(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		m.Must(t, lifecycle.CmdPlace, lifecycle.Placement{Groups: []lifecycle.PlacedGroup{{Run: "r", Epoch: 1, Assign: []scheduler.Assignment{{Slice: "s", Node: "a"}}}}})
		hold := func(node, digest string) error {
			return m.Do(lifecycle.CmdHoldPart, lifecycle.PartHold{Node: node, Run: "r", Slice: "s", Epoch: 1, Block: "out", Digest: digest}, nil)
		}
		for _, d := range []string{winner, loser, foreign} {
			m.Must(t, artifacts.CmdRegister, map[string]any{"digest": d, "size": 1, "herd": "h"})
		}
		if err := errors.Join(hold("a", winner), hold("a", loser)); err != nil || !errors.Is(hold("b", foreign), errs.Fenced) {
			t.Fatalf("%s: %v, or a node without the slice can hold a part", name, err)
		}
		c.part.Held = true
		m.Must(t, lifecycle.CmdStatus, lifecycle.StatusReport{Node: "a", Boot: "b", Slices: []lifecycle.SliceReport{{
			Run: "r", Slice: "s", Epoch: 1, Phase: model.SliceExited, Exit: &model.Exit{Reason: model.ExitSuccess}, Parts: []model.Part{c.part},
		}}})
		v, st := m.Run(t)
		if (st.Phase == model.RunCommitting) != c.commits || !artifacts.IsReferencedBy(v, loser, "r") {
			t.Fatalf("%s: the run is %s, or has lost a hold", name, st.Phase)
		}
		if c.commits {
			manifest, err := lifecycle.BuildManifest(&model.Cache{}, v, "r", &st)
			if err != nil {
				t.Fatal(err)
			}
			m.Must(t, lifecycle.CmdCommit, manifest)
		} else {
			m.Must(t, lifecycle.CmdFail, lifecycle.Failure{Run: "r", Reason: "test"})
		}
		if v, _ = m.Run(t); artifacts.IsReferencedBy(v, winner, "r") != c.commits || artifacts.IsReferencedBy(v, loser, "r") {
			t.Errorf("%s: want references only to committed parts", name)
		}
	}
}
