package streamsql

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/testenv"
)

func TestReleasedCheckpointsWithStoredPlans(t *testing.T) {
	if commit, binDir, ok := strings.Cut(os.Getenv(released.EnvCapture), "="); ok {
		capture(t, commit, binDir)
		return
	}
	forEachPipeline(t, released.SinceSQL(), 1, func(w *workspace) {
		w.restoreCheckpoint()
		w.runSecondHalf(currentEngine, readFile(w.t, w.stored, planFile))
	})
}

//test:covers pipeline internal/plan internal/checkpoint
func TestReleasedResultsFromScratch(t *testing.T) {
	forEachPipeline(t, released.SinceSQL(), 1, func(w *workspace) {
		p := readFile(w.t, w.stored, planFile)
		w.runFirstHalf(currentEngine, p)
		w.runSecondHalf(currentEngine, p)
	})
}

// forEachPipeline runs every nth stored pipeline of some releases, and compares their results with the stored ones.
func forEachPipeline(t *testing.T, commits []string, nth int, run func(*workspace)) {
	testenv.Needs(t, testenv.Time)
	for _, commit := range commits {
		archive := released.UnpackSQL(t, commit)
		entries, err := os.ReadDir(filepath.Join(archive, released.SQLPipelines))
		must(t, err)
		for group := range slices.Chunk(entries, nth) {
			entry := group[0]
			t.Run(commit+"-"+entry.Name(), func(t *testing.T) {
				t.Parallel()
				w := newWorkspace(t, archive, entry.Name())
				run(w)
				w.checkResults()
			})
		}
	}
}
