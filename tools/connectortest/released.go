package connectortest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/released"
	"github.com/runink/runink/tools/wait"
)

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

// Test resumes the pipeline from the checkpoint of each release: with a new plan if that keeps the state, and else with the release's.
func (s Stored) Test(t *testing.T) {
	if commit, binDir, ok := strings.Cut(os.Getenv(released.EnvCapture), "="); ok {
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
			copyOutput(t, releaseDir, dir)
			dsl := s.Begin(t, releaseDir, false)
			moveIdentity(t, dir, dsl)
			if !resumesWithNewPlan(t, dir, dsl) {
				adoptPlan(t, releaseDir, dir, dsl)
			}
			s.Resume(t, dir, dsl)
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
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(program)) // for the release's own connectors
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
	capturePlan(t, program, state, file, releaseDir)
	copyOutput(t, dir, releaseDir)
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

// outputFile is kept with a checkpoint, because the next run appends to it.
const outputFile = "out.csv"

func copyOutput(t *testing.T, fromDir, toDir string) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(fromDir, outputFile))
	if len(data) > 0 {
		err = os.WriteFile(filepath.Join(toDir, outputFile), data, 0o644)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
}
