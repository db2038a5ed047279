package fence

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyAnEmptyCgroupCountsAsEmpty(t *testing.T) {
	for text, want := range map[string]bool{
		"populated 0\nfrozen 0\n": true, "frozen 0\npopulated 0\n": true, "populated 1\nfrozen 0\n": false, "": false, "populated x": false,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "cgroup.events"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		populated, _, err := ReadEvents(dir)
		if empty := err == nil && !populated; empty != want {
			t.Errorf("%q: populated is %t, with error %v", text, populated, err)
		}
	}
}
