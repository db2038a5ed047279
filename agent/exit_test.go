package agent

import (
	"log/slog"
	"testing"

	"github.com/runink/runink/agent/pipeline"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
)

// A slice's final message is received even if the slice exits with unread messages.
func TestFinalMessageWithUnreadInput(t *testing.T) {
	agentEnd, sliceEnd, err := slicechan.Pair()
	if err != nil {
		t.Fatal(err)
	}
	if err := slicechan.NewConn(agentEnd).Send(slicechan.Down{Ack: 1}); err != nil {
		t.Fatal(err)
	}
	slice := slicechan.NewConn(sliceEnd)
	if err := slice.Send(slicechan.Up{Seq: 1, Fail: &slicechan.Fail{Message: "disk full"}}); err != nil {
		t.Fatal(err)
	}
	if err := slice.Close(); err != nil {
		t.Fatal(err)
	}
	a := &attempt{a: &Agent{cfg: Config{Machine: RealMachine{}}}, dir: t.TempDir(), log: slog.New(slog.DiscardHandler)}
	a.work = new(pipeline.Runner).NewSlice(a, &apiv1.SliceAssignment{})
	if err := a.serveChannel(t.Context(), agentEnd, func(*slicechan.Up) {}); err != nil {
		t.Fatal(err)
	}
	if a.rec.Fail == nil || a.rec.Fail.Message != "disk full" {
		t.Errorf("recorded failure = %+v, want \"disk full\"", a.rec.Fail)
	}
}
