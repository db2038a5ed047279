package overview

import (
	"fmt"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
)

func TestCollapseLineage(t *testing.T) {
	// Each edge has one row. A node is NAME or NAME#COLUMN.
	for edges, want := range map[string]string{
		"a>q.1 a>q.2 q.1>q.2 q.2>q q>out":              "a>q:1 q>out:1",
		"q.1>q.2 q.2>q q.1>bad q.2>bad q.1>q.rejected": "q>bad:2 q>q.rejected:1",
		"a>q.1 q.1>bad": "a>q.1:1 q.1>bad:1",
		"a#m>q.1#k q.1#k>q.2#x q.2#x>q#x q.1#k>q#y a#n>q#z": "a#m>q#x:1 a#m>q#y:1 a#n>q#z:1 x=f(x); f(k) y=f(k)",
	} {
		l, seen := &v1.LineageResponse{}, map[string]bool{}
		for edge := range strings.FieldsSeq(edges) {
			ends := strings.Split(edge, ">")
			l.Edges = append(l.Edges, &v1.LineageEdge{From: ends[0], To: ends[1], Rows: 1})
			for _, id := range ends {
				n := &v1.LineageNode{Id: id, Kind: "step"}
				n.Name, n.Column, _ = strings.Cut(id, "#")
				if n.Column != "" && strings.Contains(id, ".") {
					n.Expression = "f(" + n.Column + ")"
				}
				if !seen[id] {
					l.Nodes = append(l.Nodes, n)
				}
				seen[id] = true
			}
		}
		l = CollapseLineage(l)
		var got []string
		for _, e := range l.Edges {
			got = append(got, fmt.Sprintf("%s>%s:%d", e.From, e.To, e.Rows))
		}
		for _, n := range l.Nodes {
			if n.Expression != "" {
				got = append(got, n.Column+"="+n.Expression)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %s, want %s", edges, got, want)
		}
	}
}
