package connectortest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/wait"
)

// captureEnv makes the stored-checkpoint tests record a release's checkpoints instead of testing them. Its value is
// COMMIT=DIR, where DIR contains that release's binaries.
const captureEnv = "RUNINK_CAPTURE_RELEASE"

// Stored is a pipeline whose checkpoints, as written by each release, are stored in testdata/NAME-COMMIT.
type Stored struct {
	Name string
	// Begin starts a server with the initial rows and returns the pipeline source. releaseDir is the release's
	// testdata directory.
	Begin func(t *testing.T, releaseDir string, capturing bool) (dsl string)
	// Captured reports whether the release's run has made enough progress to be recorded.
	Captured func(*checkpoint.Stream) bool
	// SaveServerState saves any server state that the test needs in releaseDir. It may be nil.
	SaveServerState func(t *testing.T, releaseDir string)
	// Resume checks a run that resumes from the "state" directory in dir.
	Resume func(t *testing.T, dir, dsl string)
}

// Test resumes the pipeline from the checkpoint of each release.
func (s Stored) Test(t *testing.T) {
	if commit, binDir, ok := strings.Cut(os.Getenv(captureEnv), "="); ok {
		s.capture(t, filepath.Join("testdata", s.Name+"-"+commit), filepath.Join(binDir, "runink"))
		return
	}
	releaseDirs, err := filepath.Glob(filepath.Join("testdata", s.Name+"-*"))
	if err != nil || len(releaseDirs) == 0 {
		t.Fatalf("no stored checkpoints found for %s: %v", s.Name, err)
	}
	for _, releaseDir := range releaseDirs {
		t.Run(filepath.Base(releaseDir), func(t *testing.T) {
			dir := t.TempDir()
			CopyDir(t, filepath.Join(releaseDir, "state"), filepath.Join(dir, "state"))
			s.Resume(t, dir, s.Begin(t, releaseDir, false))
		})
	}
}

func (s Stored) capture(t *testing.T, releaseDir, program string) {
	dir := t.TempDir()
	file, state := filepath.Join(dir, "t.dsl"), filepath.Join(dir, "state")
	if err := os.WriteFile(file, []byte(s.Begin(t, releaseDir, true)), 0o600); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, "run", "--local", "--state", state, file)
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	captured := func() error {
		last, err := local.ReadState(state, "t")
		if err == nil && (last == nil || !s.Captured(last)) {
			return errors.New("the run has not made enough progress")
		}
		return err
	}
	ctx, cancel := context.WithTimeout(t.Context(), streamTimeout)
	defer cancel()
	waitErr := wait.Until(ctx, "a checkpoint of the release's run", captured)
	exitErr := errors.Join(cmd.Process.Kill(), cmd.Wait())
	if err := errors.Join(waitErr, captured()); err != nil {
		t.Fatalf("%v\n%s", errors.Join(err, exitErr), &log)
	}
	CopyDir(t, state, filepath.Join(releaseDir, "state"))
	if s.SaveServerState != nil {
		s.SaveServerState(t, releaseDir)
	}
}

// CopyDir replaces the directory dst with a copy of src.
func CopyDir(t *testing.T, src, dst string) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(dst), os.CopyFS(dst, os.DirFS(src))); err != nil {
		t.Fatal(err)
	}
}

// Sale returns row n of the source that Sales uses. Rows are numbered from 1.
func Sale(n int) string {
	return fmt.Sprintf(`{"id":%d,"shop":"%c","amount":%d,"at":"2024-05-01T10:00:%02dZ"}`, n, 'a'+n%2, 10*n, n)
}

// Sales returns a Stored whose checkpoint has a source position and an open window. begin must return the DSL for a
// streaming source and a function that appends sale n. The source must be named sales and contain the first three
// sales.
func Sales(begin func(t *testing.T, releaseDir string, capturing bool) (source string, put func(n int)), saveServerState func(t *testing.T, releaseDir string)) Stored {
	var put func(n int)
	return Stored{
		Name: "sales", SaveServerState: saveServerState,
		Begin: func(t *testing.T, releaseDir string, capturing bool) string {
			var source string
			source, put = begin(t, releaseDir, capturing)
			return `@checkpoint(every=20ms)
Scenario: sales

` + source + `

@step("aggregate", key=[shop], n="count()", total="sum(amount)", mean="mean(amount)", ids="count_distinct(id)", name=totals) @window(tumbling=1h, time=at)

@step("select", fields=[shop, n, total, mean, ids])

@sink("file://out.csv")

@dlq("file://rejected.jsonl")`
		},
		Captured: func(s *checkpoint.Stream) bool { return s.Counts["sales"].Out == 3 },
		Resume: func(t *testing.T, dir, dsl string) {
			for n := 4; n <= 5; n++ { // The second run resumes from a position in the current format.
				put(n)
				r := Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state"), Drain: n == 5})
				r.Await("sales", int64(n))
				r.Stop()
			}
			out, err := os.ReadFile(filepath.Join(dir, "out.csv"))
			if got := slices.Sorted(strings.FieldsSeq(string(out))); err != nil || strings.Join(got, " ") != "a,2,60,30,2 b,3,90,30,3 shop,n,total,mean,ids" {
				t.Errorf("unexpected totals %q: %v", got, err)
			}
		},
	}
}
