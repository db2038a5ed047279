package agent

import (
	"log/slog"
	"os"
	"testing"

	"github.com/runink/runink/internal/running"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/slice/keeper"
)

// A slice that said that it failed, and was killed before it could exit, has failed, or met the limit
// that refused it processes; one that was killed in the middle of its work has not.
func TestKilledAfterItFailed(t *testing.T) {
	e := &keeper.Exit{Reason: keeper.ReasonKilled, Code: -1, PidsDenied: 3}
	if x := exitOf(e, nil, &slicechan.Fail{Kind: "internal", Message: "fork refused"}); x.Reason != exitPids || x.Message != "fork refused" {
		t.Errorf("%+v", x)
	}
	if x := exitOf(&keeper.Exit{Reason: keeper.ReasonKilled, Code: -1}, nil, &slicechan.Fail{Kind: "internal", Message: "disk full"}); x.Reason != exitFailed || x.Message != "disk full" {
		t.Errorf("%+v", x)
	}
	for name, fail := range map[string]*slicechan.Fail{
		"in the middle of its work": nil, "it felt its neighbour's end": {Kind: "unavailable", Message: "receive on edge 2"},
	} {
		if x := exitOf(e, nil, fail); x.Reason != "killed" {
			t.Errorf("%s: %+v", name, x)
		}
	}
}

// A slice's last word is heard, though it ended before it had read all that it was told.
func TestLastWordOfASliceThatDidNotListen(t *testing.T) {
	ours, its, err := slicechan.Pair()
	if err != nil {
		t.Fatal(err)
	}
	if err := slicechan.NewConn(ours).Send(slicechan.Down{Ack: 1}); err != nil {
		t.Fatal(err)
	}
	slice := slicechan.NewConn(its)
	if err := slice.Send(slicechan.Up{Seq: 1, Fail: &slicechan.Fail{Message: "disk full"}}); err != nil {
		t.Fatal(err)
	}
	if err := slice.Close(); err != nil {
		t.Fatal(err)
	}
	a := &attempt{a: &Agent{}, dir: t.TempDir(), log: slog.New(slog.DiscardHandler)}
	a.work = pipelineSlice{a}
	if err := a.serveChannel(t.Context(), ours, metricsOf(metricsAgent(), "h", "r").hear); err != nil {
		t.Fatal(err)
	}
	if a.rec.Fail == nil || a.rec.Fail.Message != "disk full" {
		t.Errorf("the record says %+v", a.rec.Fail)
	}
}

// A slice whose Go step called os.Exit has failed in that step. Where the program ended otherwise,
// or is not known to have been in a step, nothing is said for it.
func TestStepThatEndsItsSlice(t *testing.T) {
	a := &attempt{a: &Agent{}, dir: t.TempDir(), log: slog.New(slog.DiscardHandler)}
	exit := &keeper.Exit{Reason: keeper.ReasonExited, Code: 0}
	if f := a.leftEarly(exit); f != nil {
		t.Errorf("without Go steps: %+v", f)
	}
	f, err := os.Create(a.running())
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	notes := running.To(f)
	first, second := notes.Worker(), notes.Worker()
	first.Enter("a-step-with-a-longer-name")
	first.Enter("")
	if f := a.leftEarly(exit); f != nil {
		t.Errorf("outside of steps: %+v", f)
	}
	second.Enter("Join")
	if x := exitOf(exit, nil, a.leftEarly(exit)); x.Reason != exitCode || x.Block != "Join" || x.Message != "step Join ended the program with status 0" || x.Hint == "" {
		t.Errorf("%+v", x)
	}
	first.Enter("Map")
	if f := a.leftEarly(exit); f == nil || f.Block != "" || f.Message != "one of the steps Map, Join ended the program with status 0" {
		t.Errorf("%+v", f)
	}
	for _, e := range []keeper.Exit{{Reason: keeper.ReasonOOM}, {Reason: keeper.ReasonSignal}, {Reason: keeper.ReasonExited, Code: 2, PidsDenied: 1}} {
		if f := a.leftEarly(&e); f != nil {
			t.Errorf("%+v: %+v", e, f)
		}
	}
}
