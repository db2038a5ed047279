package tables_test

import (
	"context"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestRunWhoseRowsAreAllRejectedKeepsTheTableAndTheRows(t *testing.T) {
	c := inprocess.OneNode(t)
	s := &site{Cluster: c, agent: c.Worker("w1", inprocess.NewLiveSet())}
	s.agent.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		if as.Params["text"] != "bad" {
			return s.work(ctx, as)
		}
		exit := inprocess.Success(map[string]string{"out": "", "to-a": "", "rejected": "two\nrows\n"})
		rejected := &v1.BlockCount{In: 2, Rejected: map[string]int64{"encode": 2}}
		exit.Counts = map[string]*v1.BlockCount{"in": {In: 2, Out: 2}, "out": rejected, "to-a": rejected}
		return exit
	}
	s.agent.Start()
	c.WaitReady("w1")
	s.replace("a", "good\n")

	p := pipeline{Text: "bad", Writes: []string{"a"}}.Plan()
	for _, sink := range []string{"out", "to-a"} {
		p.Find(sink).OnError, p.Find(sink).DLQ = "dlq", "rejected"
		p.Edges = append(p.Edges, plan.Edge{ID: len(p.Edges), From: sink, Port: "rejected", To: "rejected"})
	}
	p.Blocks = append(p.Blocks, plan.Block{Name: "rejected", Kind: plan.KindDLQ, URI: "file://rejected.jsonl", Format: "jsonl"})
	p.Slices[0].Blocks = append(p.Slices[0].Blocks, "rejected")
	id := s.Submit(p).Id
	s.expectEnd(id, "failed", "has rejected all its rows")
	s.expect("a", 0, "good\n")
	run, err := c.Runs().Get(c.Context(), &v1.GetRunRequest{Id: id})
	if err != nil || len(run.Outputs) != 1 || run.Outputs[0].Block != "rejected" || s.outputOf(run) != "two\nrows\n" {
		t.Errorf("the failed run is %v, %v; want only its dead letters", run, err)
	}
}
