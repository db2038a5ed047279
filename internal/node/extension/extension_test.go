package extension

import (
	"reflect"
	"testing"
)

func TestStoredGuardsAreNotModules(t *testing.T) {
	for _, guard := range []string{daemonGuard, networkGuard} {
		root, m := t.TempDir(), Manifest{Modules: []Module{{Name: "driver"}}, Daemons: []Daemon{{Name: "d"}}}
		stored := m
		stored.Modules = []Module{{Name: guard}, {Name: "driver"}}
		if err := stored.Write(root); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadManifest(root); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("ReadManifest = %v, %v; want %v", got, err, m)
		}
	}
}
