package plan

import "testing"

// A plan that uses nothing new has the version that the release before reads.
func TestStamp(t *testing.T) {
	value := "0"
	for name, tc := range map[string]struct {
		change func(*Plan)
		want   int
	}{
		"nothing new":          {func(*Plan) {}, 1},
		"many files":           {func(p *Plan) { p.Blocks[0].URI = "file://*.csv" }, 2},
		"a folder":             {func(p *Plan) { p.Blocks[0].URI = "file://sales/" }, 3},
		"folders of any depth": {func(p *Plan) { p.Blocks[0].URI = "file://**/*.csv" }, 3},
		"a workbook":           {func(p *Plan) { p.Blocks[0].Reading = &Reading{Form: "xlsx"} }, 3},
		"an archive":           {func(p *Plan) { p.Blocks[0].Reading = &Reading{Unpack: true} }, 3},
		"bytes":                {func(p *Plan) { p.Blocks[0].Reading = &Reading{Bytes: []string{"hash"}} }, 3},
		"stored":               {func(p *Plan) { p.Schemas["T"].Fields[0].Stored = "ns" }, 3},
		"reading":              {func(p *Plan) { p.Blocks[0].Reading = &Reading{Delimiter: ";"} }, 2},
		"most rejected rows":   {func(p *Plan) { p.Blocks[0].MaxRejected = "1%" }, 2},
		"default":              {func(p *Plan) { p.Schemas["T"].Fields[0].Default = &value }, 2},
		"an enum of booleans": {func(p *Plan) {
			p.Schemas["T"].Fields[0].Type, p.Schemas["T"].Fields[0].Rules = "bool", []Rule{{Name: "enum", Args: []string{"true"}}}
		}, 2},
		"connections of a step": {func(p *Plan) { p.Blocks[0].Egress = []string{"api.example.org:443"} }, 2},
		"a step of a new kind": {func(p *Plan) {
			p.Blocks[0].Step = &Step{Kind: "sort"}
		}, 2},
	} {
		p := twoRegions()
		tc.change(p)
		if p.Stamp(1); p.Version != tc.want {
			t.Errorf("%s: version %d, not %d", name, p.Version, tc.want)
		}
	}
}

func TestStampKeepsTheCompilersMinimum(t *testing.T) {
	p := twoRegions()
	if p.Stamp(4); p.Version != 4 {
		t.Errorf("version %d, not 4", p.Version)
	}
}
