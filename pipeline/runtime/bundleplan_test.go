package runtime

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/runink/runink/pipeline/engine/enginetest"
)

// The control plane adds PII marks only to plan.json. A scaled slice and a slice without a part must see them too.
func TestSlicePrefersThePlanOfItsBundle(t *testing.T) {
	dir, program := t.TempDir(), os.Args[0]
	os.Args[0] = filepath.Join(dir, "bin", "main")
	defer func() { os.Args[0] = program }()
	p := enginetest.Pipeline(false, "jsonl")
	embedded, embeddedErr := json.Marshal(p)
	p.Name = "marked"
	stored, err := json.Marshal(p)
	if err := errors.Join(embeddedErr, err, os.WriteFile(filepath.Join(dir, "plan.json"), stored, 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, slice := range []string{"", p.Slices[0].Name} {
		if got, _, err := (Bundle{Plan: embedded}).loadPart("", slice); err != nil || got.Name != p.Name {
			t.Errorf("slice %q did not get the bundle's plan: %v", slice, err)
		}
	}
}
