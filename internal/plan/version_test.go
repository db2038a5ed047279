package plan

import "testing"

// A plan that uses no new features keeps a version that the previous release can read.
func TestSetVersion(t *testing.T) {
	value := "0"
	for name, tc := range map[string]struct {
		change func(*Plan)
		want   int
	}{
		"no new features":              {func(*Plan) {}, 1},
		"many files":                   {func(p *Plan) { p.Blocks[0].URI, p.Edges = "file://*.csv", nil }, 2},
		"many files in several slices": {func(p *Plan) { p.Blocks[0].URI = "file://*.csv" }, 4},
		"a directory":                  {func(p *Plan) { p.Blocks[0].URI, p.Edges = "file://sales/", nil }, 3},
		"recursive pattern":            {func(p *Plan) { p.Blocks[0].URI, p.Edges = "file://**/*.csv", nil }, 3},
		"a workbook":                   {func(p *Plan) { p.Blocks[0].ReadOptions = &ReadOptions{SourceFormat: "xlsx"} }, 3},
		"an archive":                   {func(p *Plan) { p.Blocks[0].ReadOptions = &ReadOptions{Unpack: true} }, 3},
		"bytes":                        {func(p *Plan) { p.Blocks[0].ReadOptions = &ReadOptions{Bytes: []string{"hash"}} }, 3},
		"stored":                       {func(p *Plan) { p.Schemas["T"].Fields[0].Stored = "ns" }, 3},
		"read options":                 {func(p *Plan) { p.Blocks[0].ReadOptions = &ReadOptions{Delimiter: ";"} }, 2},
		"max_rejected":                 {func(p *Plan) { p.Blocks[0].MaxRejected = "1%" }, 2},
		"default":                      {func(p *Plan) { p.Schemas["T"].Fields[0].Default = &value }, 2},
		"an enum of booleans": {func(p *Plan) {
			p.Schemas["T"].Fields[0].Type, p.Schemas["T"].Fields[0].Rules = "bool", []Rule{{Name: "enum", Args: []string{"true"}}}
		}, 2},
		"a stated name":     {func(p *Plan) { p.Named = true }, 5},
		"reread=merge":      {func(p *Plan) { p.Blocks[0].Flow = &Flow{MergesReread: true} }, 5},
		"a packed workbook": {func(p *Plan) { p.Blocks[0].ReadOptions = &ReadOptions{SourceFormat: "xlsx", Member: "a.xlsx"} }, 5},
		"an XML prefix":     {func(p *Plan) { p.Blocks[0].ReadOptions = &ReadOptions{SourceFormat: "xml", Element: "s:p"} }, 5},
		"egress":            {func(p *Plan) { p.Blocks[0].Egress = []string{"api.example.org:443"} }, 2},
		"a step of a new kind": {func(p *Plan) {
			p.Blocks[0].Step = &Step{Kind: "sort"}
		}, 2},
	} {
		p := twoRegions()
		tc.change(p)
		if p.SetVersion(1); p.Version != tc.want {
			t.Errorf("%s: got version %d, want %d", name, p.Version, tc.want)
		}
	}
}

func TestSetVersionKeepsCompilerMinimum(t *testing.T) {
	p := twoRegions()
	if p.SetVersion(4); p.Version != 4 {
		t.Errorf("got version %d, want 4", p.Version)
	}
}
