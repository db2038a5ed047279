package runs

import (
	"fmt"
	"testing"

	"github.com/runink/runink/internal/plan"
)

func TestGraphOfAPlan(t *testing.T) {
	p := &plan.Plan{
		Blocks: []plan.Block{
			{Name: "a", Kind: plan.KindSource, Connector: &plan.ConnectorInfo{Resume: true}},
			{Name: "b", Kind: plan.KindStep},
			{Name: "bad", Kind: plan.KindDLQ},
		},
		Edges: []plan.Edge{ // the source has two copies
			{ID: 0, From: "a", To: "b"},
			{ID: 1, From: "a", To: "b", Copy: 1},
			{ID: 2, From: "a", Port: "rejected", To: "bad"},
			{ID: 3, From: "b", Port: "rejected", To: "bad"},
		},
	}
	got := ""
	for _, b := range GraphOf(p) {
		got += fmt.Sprint(b.Name, " ", b.Kind, " ", b.Reads, " ", b.Resumes, "; ")
	}
	if want := "a source [] true; b step [a] false; bad dlq [a b] false; "; got != want {
		t.Errorf("graph = %s\nwant %s", got, want)
	}
}
