package dataset

import (
	"testing"

	"github.com/runink/runink/internal/plan"
)

// The catalog knows only the current columns of a table, so it would report those of an earlier version as missing.
func TestCheckRequestOmitsEarlierVersions(t *testing.T) {
	for version, want := range map[int]int{0: 1, 1: 0} {
		p := &plan.Plan{
			Name: "reader", Schemas: map[string]plan.Schema{"row": {Name: "row", Fields: []plan.Field{{Name: "b", Type: "string"}}}},
			Blocks: []plan.Block{{Name: "t", Kind: plan.KindSource, URI: plan.TableScheme + "t", Out: "row", TableVersion: version}},
		}
		if got := CheckRequest("h", p, nil).GetPorts(); len(got) != want {
			t.Errorf("version %d: got the ports %v, want %d", version, got, want)
		}
	}
}
