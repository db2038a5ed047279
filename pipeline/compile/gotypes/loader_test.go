package gotypes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

func TestInterruptedGoListLeavesNoFiles(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	bin, dir, tmp := t.TempDir(), t.TempDir(), t.TempDir()
	// The real go command behaves like this only if the interrupt arrives within a few milliseconds of its start.
	const script = "#!/bin/sh\nmkdir \"${GOTMPDIR:-$TMPDIR}/go-build1\" && kill -TERM $$\n"
	if err := os.WriteFile(filepath.Join(bin, "go"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
	t.Setenv("TMPDIR", tmp)
	t.Setenv("GOTMPDIR", "")
	w := NewLoader(t.Context(), dir, true, nil)
	w.listExports([]string{"time"})
	if w.listErr == nil || !strings.Contains(w.listErr.Error(), "signal") {
		t.Fatalf("go list returned %v, want it to be ended by a signal", w.listErr)
	}
	if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
		t.Errorf("the temporary directory contains %v (%v), want nothing", left, err)
	}
}
