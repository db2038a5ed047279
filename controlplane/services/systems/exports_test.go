package systems

import (
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/feature"
)

func TestOnlyNewNodesMonitorOtherFileSystems(t *testing.T) {
	mounts := []*v1.Mount{{Name: "local"}, {Name: "home", Nfs: "filer:/home"}, {Name: "work", Type: "lustre", Source: "10.0.0.2@tcp:/work"}}
	if got := exportsFor(mounts, nil); len(got) != 1 || got[0].Mount != "home" {
		t.Errorf("an old node monitors %v, want only home", got)
	}
	if got := exportsFor(mounts, map[string]string{feature.NodeSiteStorage: "true"}); len(got) != 2 || got[1].Type != "lustre" {
		t.Errorf("a new node monitors %v, want home and work", got)
	}
}
