package plan

import "testing"

func TestFileOwners(t *testing.T) {
	ownerOf := func(query string, edit func(*Plan)) string {
		p := &Plan{Name: "load", Blocks: []Block{
			{Name: "in", Kind: KindSource, URI: "s3://in/a.csv", Connector: &ConnectorInfo{}},
			{Name: "out", Kind: KindSink, URI: "s3://out/{k}.csv", Files: []string{"k"}, Connector: &ConnectorInfo{Replaces: true}},
		}}
		edit(p)
		p.SetFileOwners(query)
		return p.Blocks[1].OwnedBy("herd").Connector.FileOwner
	}
	unchanged := func(*Plan) {}
	owners := map[string]bool{
		"":                             true,
		ownerOf("", unchanged):         true,
		ownerOf("SELECT 1", unchanged): true,
		ownerOf("", func(p *Plan) { p.Name = "other" }):                  true,
		ownerOf("", func(p *Plan) { p.Blocks[0].URI = "s3://in/b.csv" }): true,
	}
	if len(owners) != 5 {
		t.Errorf("different pipelines share an owner: %v", owners)
	}
	if owner := ownerOf("", func(p *Plan) { p.Blocks[0].Connector.Resume = true }); owner != "" {
		t.Errorf("the files of an incremental read have the owner %q", owner)
	}
}
