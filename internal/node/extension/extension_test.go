package extension

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

// Release 0.3 reads only the modules, and must fail before it loads a driver whose daemons it cannot run.
func TestOldNodesRejectDaemons(t *testing.T) {
	for wantFirst, daemons := range map[string][]Daemon{"driver": nil, daemonGuard: {{Name: "d"}}} {
		root, m := t.TempDir(), Manifest{Modules: []Module{{Name: "driver"}}, Daemons: daemons}
		writeErr := m.Write(root)
		data, err := os.ReadFile(filepath.Join(root, ManifestFile))
		var old struct{ Modules []Module }
		if err := errors.Join(writeErr, err, json.Unmarshal(data, &old)); err != nil || old.Modules[0].Name != wantFirst {
			t.Errorf("an old node loads %v, %v; want %s first", old.Modules, err, wantFirst)
		}
		if got, err := ReadManifest(root); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("ReadManifest = %v, %v; want %v", got, err, m)
		}
	}
}
