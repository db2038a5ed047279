package ui

import (
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
)

func TestRunPageShowsOneBoxForAQuery(t *testing.T) {
	v := newRunView(&v1.Run{
		Blocks: []*v1.RunBlock{
			{Name: "in", Kind: "source"},
			{Name: "q.1", Kind: "step", PartOf: "q", Reads: []string{"in"}, Sql: "a < 1"},
			{Name: "q", Kind: "step", Reads: []string{"q.1"}, Sql: "SELECT a FROM t WHERE a < 1"},
			{Name: "bad", Kind: "dlq", Reads: []string{"q.1", "q"}},
		},
		Counts: map[string]*v1.BlockCount{"in": {Out: 9}, "q.1": {In: 9, Out: 4, Rejected: map[string]int64{"step": 2}}, "q": {In: 4, Out: 4}},
	}, permissions{})
	if q := v.Blocks[1]; len(v.Graph.Boxes) != 3 || q.In != 9 || q.Out != 4 || q.Rejected != 2 || len(v.Blocks[2].Reads) != 1 {
		t.Errorf("got %+v", v.Blocks)
	}
	var page strings.Builder
	if err := v.live().Render(&page); err != nil || !strings.Contains(page.String(), "WHERE a &lt; 1</pre>") {
		t.Errorf("the page lacks the query: %v\n%s", err, &page)
	}
}
