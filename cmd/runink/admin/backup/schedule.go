package backup

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/retry"
)

// Schedule takes periodic backups and keeps the most recent ones.
type Schedule struct {
	Every time.Duration
	Keep  int           // zero keeps all backups
	retry time.Duration // zero means retryDelay
}

const (
	timeLayout = "20060102-150405"
	retryDelay = time.Minute
)

// Check rejects an invalid interval or count. It also rejects --keep without --every, which would never delete
// anything.
func (s *Schedule) Check() error {
	if s.Every == 0 && s.Keep == 0 || s.Every >= time.Second && s.Keep >= 0 {
		return nil
	}
	return errs.E(errs.Invalid, "cluster snapshot", "interval %s with --keep %d is not a valid schedule", s.Every, s.Keep).WithField("--every").WithHint("use values such as --every 6h --keep 28")
}

// Run calls take with timestamped variants of path until ctx is done. A failed backup is reported to failures and
// retried after a short delay, because the cluster may be temporarily unavailable.
func (s *Schedule) Run(ctx context.Context, path string, take func(string) error, failures io.Writer) {
	started := time.Now()
	name := nameAt(path, started)
	for {
		delay := s.Every
		err := take(name)
		switch {
		case err != nil:
			delay = min(s.Every, cmp.Or(s.retry, retryDelay))
			fmt.Fprintf(failures, "%s: %v; retrying in %s\n", time.Now().Format(time.DateTime), err, delay)
		case s.Keep > 0:
			if err := s.prune(path); err != nil {
				fmt.Fprintf(failures, "%s: %v; retrying after the next backup\n", time.Now().Format(time.DateTime), err)
			}
		}
		if retry.Sleep(ctx, delay) != nil {
			return
		}
		// An attempt that failed while saving artifacts has already written its backup file. The retry overwrites
		// that file. Otherwise every retry would add a backup, and pruning would soon delete the older backups.
		if _, statErr := os.Stat(name); err == nil || statErr != nil || time.Since(started) >= s.Every {
			started = time.Now()
			name = nameAt(path, started)
		}
	}
}

// nameAt inserts a timestamp before the file name extension.
func nameAt(path string, t time.Time) string {
	ext := filepath.Ext(path)
	return strings.TrimSuffix(path, ext) + "-" + t.UTC().Format(timeLayout) + ext
}

// prune removes all but the schedule's newest backups. It then removes the artifacts that are no longer referenced.
func (s *Schedule) prune(path string) error {
	const op = "remove old backups"
	dir, ext := filepath.Dir(path), filepath.Ext(path)
	prefix := strings.TrimSuffix(filepath.Base(path), ext) + "-"
	entries, err := os.ReadDir(dir)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err)
	}
	var backups []string
	for _, e := range entries {
		base, unfinished := strings.CutSuffix(e.Name(), fsx.PartSuffix)
		timestamp, ok := strings.CutPrefix(base, prefix)
		if _, err := time.Parse(timeLayout, strings.TrimSuffix(timestamp, ext)); !ok || err != nil {
			continue
		}
		file := filepath.Join(dir, e.Name())
		if !unfinished {
			backups = append(backups, file) // sorted by name, and therefore by time
		} else if err := os.Remove(file); err != nil { // left behind by a killed command
			return errs.E(errs.Invalid, op, "%w", err)
		}
	}
	if len(backups) <= s.Keep {
		return nil
	}
	for _, old := range backups[:len(backups)-s.Keep] {
		if err := os.Remove(old); err != nil {
			return errs.E(errs.Invalid, op, "%w", err)
		}
	}
	return pruneArtifacts(dir)
}

// isBackup reports whether the file at path starts with a backup header.
func isBackup(path string) (bool, error) {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
		return false, err
	}
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	r := bufio.NewReader(f)
	header, err := backupstore.ReadHeader(r)
	return header != nil || barn.IsBackup(r), err
}

// pruneArtifacts removes the artifacts that no backup in dir references. It considers all backups, not only those of
// this schedule.
func pruneArtifacts(dir string) error {
	const op = "remove old artifacts"
	saved, err := os.ReadDir(filepath.Join(dir, artifactsDir))
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err)
	}
	files, err := os.ReadDir(dir)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err)
	}
	var used []string
	for _, f := range files {
		b := filepath.Join(dir, f.Name())
		if strings.HasSuffix(b, fsx.PartSuffix) {
			continue // in progress or abandoned
		}
		if found, err := isBackup(b); err != nil {
			return err
		} else if !found {
			continue
		}
		file, err := Open(b, nil)
		if err != nil {
			return err
		}
		names, err := file.artifactNames()
		if err != nil {
			return err
		}
		used = append(used, names...)
	}
	slices.Sort(used)
	for _, e := range saved {
		if _, ok := slices.BinarySearch(used, backupstore.ArtifactsPrefix+e.Name()); ok {
			continue
		}
		if err := os.Remove(filepath.Join(dir, artifactsDir, e.Name())); err != nil {
			return errs.E(errs.Invalid, op, "%w", err)
		}
	}
	return nil
}
