package main

import (
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
)

// In both directions, each line shows the run that produced it, because nothing else distinguishes two runs of one
// pipeline. An external input shows no run, even though runs have read it.
func TestLineageShowsRuns(t *testing.T) {
	response := &v1.LineageResponse{
		Nodes: []*v1.LineageNode{
			{Id: "in", Kind: "dataset", Name: "h/in.csv", Run: "r1", Rows: 3},
			{Id: "r1/Join", Kind: "step", Name: "Join", Run: "r1", Rows: 3},
			{Id: "out", Kind: "dataset", Name: "h/out.csv", Run: "r3", Rows: 3}, // r3 also read this dataset
			{Id: "r2/Join", Kind: "step", Name: "Join", Run: "r2", Rows: 2},
			{Id: "late", Kind: "dataset", Name: "h/late.csv", Run: "r2", Rows: 2},
		},
		Edges: []*v1.LineageEdge{
			{From: "in", To: "r1/Join", Rows: 3},
			{From: "r1/Join", To: "out", Rows: 3},
			{From: "in", To: "r2/Join", Rows: 3},
			{From: "r2/Join", To: "late", Rows: 2},
		},
	}
	for name, tc := range map[string]struct {
		down bool
		want string
	}{
		"down": {true, `h/in.csv  3 rows
├─ Join (step)  3 rows  run r1
│  └─ h/out.csv  3 rows  run r1
└─ Join (step)  3 rows  run r2
   └─ h/late.csv  2 rows  run r2
`},
		"up": {false, `h/out.csv  3 rows  run r1
└─ Join (step)  3 rows  run r1
   └─ h/in.csv  3 rows
h/late.csv  2 rows  run r2
└─ Join (step)  2 rows  run r2
   └─ h/in.csv  3 rows
`},
	} {
		t.Run(name, func(t *testing.T) {
			var b strings.Builder
			newLineageTree(response, "", tc.down).print(&b)
			if b.String() != tc.want {
				t.Errorf("got\n%swant\n%s", b.String(), tc.want)
			}
		})
	}
}

// Two runs with identical output share one dataset. Below a step, the dataset shows that step's run. At the root of
// the tree, it shows both runs.
func TestLineageOfEqualOutput(t *testing.T) {
	response := &v1.LineageResponse{
		Nodes: []*v1.LineageNode{
			{Id: "in", Kind: "dataset", Name: "h/in.csv", Run: "r1", Rows: 3},
			{Id: "r1/Join", Kind: "step", Name: "Join", Run: "r1", Rows: 3},
			{Id: "r2/Join", Kind: "step", Name: "Join", Run: "r2", Rows: 3},
			{Id: "out", Kind: "dataset", Name: "h/out.csv", Run: "r2", Rows: 3},
		},
		Edges: []*v1.LineageEdge{
			{From: "in", To: "r1/Join", Rows: 3},
			{From: "r1/Join", To: "out", Rows: 3},
			{From: "in", To: "r2/Join", Rows: 3},
			{From: "r2/Join", To: "out", Rows: 3},
		},
	}
	for down, want := range map[bool]string{
		true: `h/in.csv  3 rows
├─ Join (step)  3 rows  run r1
│  └─ h/out.csv  3 rows  run r1
└─ Join (step)  3 rows  run r2
   └─ h/out.csv  3 rows  run r2
`,
		false: `h/out.csv  3 rows  run r1, r2
├─ Join (step)  3 rows  run r1
│  └─ h/in.csv  3 rows
└─ Join (step)  3 rows  run r2
   └─ h/in.csv  3 rows
`,
	} {
		var b strings.Builder
		newLineageTree(response, "", down).print(&b)
		if b.String() != want {
			t.Errorf("down %t: got\n%swant\n%s", down, b.String(), want)
		}
	}
}
