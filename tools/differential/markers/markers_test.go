package markers

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// historiesPerCluster keeps the state small, because a restore copies all of it. Each history has its own herd.
const historiesPerCluster = 25

// TestNoMarkerLeaks plays RUNINK_HISTORIES histories, with consecutive seeds from RUNINK_SEED.
//
//test:covers api controlplane internal/plan internal/data internal/redact pipeline/compile/pii.go pipeline/rewriter
func TestNoMarkerLeaks(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	engine := buildEngine(t)
	first, count := testenv.Uint(t, "RUNINK_SEED", 1), testenv.Uint(t, "RUNINK_HISTORIES", 12)
	for from := first; from < first+count; from += historiesPerCluster {
		t.Run(fmt.Sprint("from=", from), func(t *testing.T) {
			t.Parallel()
			s := newSite(t, engine)
			for seed := from; seed < min(from+historiesPerCluster, first+count) && !t.Failed(); seed++ {
				h := s.newHistory(seed)
				h.play()
				h.search()
				if seed == from {
					h.checkThatRunnersFindMarkers()
				}
				h.forget()
			}
		})
	}
}

// buildEngine builds the program with which a control node masks files.
func buildEngine(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "engine")
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", path, "github.com/runink/runink/cmd/runink-engine-net")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return path
}
