package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/testenv"
)

// A schedule keeps its newest backups, leaves other files alone, retries after a failure, and removes artifacts that
// no backup references.
func TestSchedule(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var errOut strings.Builder
	write := func(name string) {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte("no backup"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("prod-of-somebody.barn")
	write("artifacts/" + strings.Repeat("ab", 32))
	var taken []string
	s := Schedule{Every: time.Second, Keep: 2}
	s.Run(ctx, filepath.Join(dir, "prod.barn"), func(path string) error {
		if len(taken) == 1 && errOut.Len() == 0 {
			return errors.New("the cluster is unavailable")
		}
		taken = append(taken, filepath.Base(path))
		write(filepath.Base(path))
		if len(taken) == 4 {
			cancel() // stop after the fourth backup
		}
		return nil
	}, &errOut)
	remaining, err := filepath.Glob(filepath.Join(dir, "prod-*"))
	if err != nil {
		t.Fatal(err)
	}
	for i := range remaining {
		remaining[i] = filepath.Base(remaining[i])
	}
	if want := append(slices.Clone(taken[2:]), "prod-of-somebody.barn"); !slices.Equal(remaining, want) {
		t.Errorf("remaining backups = %v, want %v", remaining, want)
	}
	if !strings.Contains(errOut.String(), "the cluster is unavailable; retrying in 1s") {
		t.Errorf("failure output = %q, want the error and the retry delay", errOut.String())
	}
	if files, err := os.ReadDir(filepath.Join(dir, "artifacts")); err != nil || len(files) != 0 {
		t.Errorf("unreferenced artifacts remain: %v, %v", files, err)
	}
}

// A failure to save artifacts must not evict older backups: each retry replaces the previous attempt's file. A
// partial file left by a killed command is removed, and does not block pruning.
func TestScheduleKeepsOlderBackups(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var errOut strings.Builder
	older := []string{"prod-20261121-060000.barn", "prod-20261122-060000.barn"}
	for _, name := range append([]string{"prod-20261122-120000.barn.part", "artifacts/unused"}, older...) {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte("RKBARN\x00\x01 cut short"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	tries := 0
	s := Schedule{Every: time.Hour, Keep: 3, retry: time.Second} // file names have a resolution of one second
	s.Run(ctx, filepath.Join(dir, "prod.barn"), func(path string) error {
		if err := os.WriteFile(path, []byte("a backup"), 0o644); err != nil {
			t.Fatal(err)
		}
		if tries++; tries == 2 {
			cancel()
		}
		return errors.New("an artifact cannot be saved")
	}, &errOut)
	remaining, err := filepath.Glob(filepath.Join(dir, "prod-*.barn"))
	if err != nil {
		t.Fatal(err)
	}
	if len(remaining) != 3 || filepath.Base(remaining[0]) != older[0] || filepath.Base(remaining[1]) != older[1] {
		t.Errorf("backups after %d attempts = %v, want the two older backups and one new backup", tries, remaining)
	}
	for _, name := range older { // these files are truncated backups
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := pruneArtifacts(dir); err != nil {
		t.Errorf("pruneArtifacts with a partial backup = %v, want nil", err)
	}
	if err := s.prune(filepath.Join(dir, "prod.barn")); err != nil {
		t.Fatal(err)
	}
	if parts, err := filepath.Glob(filepath.Join(dir, "*.part")); err != nil || len(parts) != 0 {
		t.Errorf("partial backups remain: %v, %v", parts, err)
	}
}

func TestBackupScheduleValidation(t *testing.T) {
	for s, valid := range map[Schedule]bool{
		{}: true, {Every: time.Hour}: true, {Every: time.Hour, Keep: 3}: true,
		{Keep: 3}: false, {Every: time.Millisecond}: false, {Every: -time.Hour}: false, {Every: time.Hour, Keep: -1}: false,
	} {
		if err := s.Check(); (err == nil) != valid {
			t.Errorf("Check of %+v = %v, want valid = %t", s, err, valid)
		}
	}
}
