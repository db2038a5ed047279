package local

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/pipeline/engine/files"
)

// deadLetterSink writes the rejected rows of a batch run. They last as long as the rows that were written with them.
type deadLetterSink struct {
	files.FileSink
	// accumulates is true if the file keeps the rows of earlier runs; see plan.Plan.OutlivesDeadLetters.
	accumulates bool
}

const opKeepDeadLetters = "keep rejected rows"

// isFile reports whether the rows go to a regular file. It is valid after Stage.
func (s *deadLetterSink) isFile() bool { return len(s.Targets()) > 0 }

// Commit implements files.Sink.
func (s *deadLetterSink) Commit(ctx context.Context, t files.Token) error {
	if !s.accumulates || !s.isFile() {
		return s.FileSink.Commit(ctx, t)
	}
	if err := appendFile(s.Targets()[0], string(t), s.Mode); err != nil {
		return files.WrapError(opKeepDeadLetters, err)
	}
	return s.Abort(ctx)
}

// keepDeadLettersOfOtherDates is called when the sinks are prepared. Only then is it known whether earlier files stay.
func (l *localRun) keepDeadLettersOfOtherDates() {
	keepsFiles := false
	for _, sink := range l.sinks {
		if s, ok := sink.(*partitionedSink); ok && s.keepsOtherDates {
			keepsFiles = true
		}
	}
	for _, sink := range l.sinks {
		if s, ok := sink.(*deadLetterSink); ok && keepsFiles {
			s.accumulates = true
		}
	}
}

// appendFile adds all of a file to another, or none of it. The lock keeps the lines of concurrent runs apart.
func appendFile(target, source string, mode os.FileMode) (err error) {
	from, err := os.Open(source)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	to, err := os.OpenFile(target, os.O_WRONLY|os.O_CREATE, mode)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	if err := unix.Flock(int(to.Fd()), unix.LOCK_EX); err != nil {
		return os.NewSyscallError("flock", err)
	}
	size, err := to.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := io.Copy(to, from); err != nil {
		return errors.Join(err, to.Truncate(size))
	}
	return errors.Join(to.Sync(), fsx.SyncDir(filepath.Dir(target)))
}

// keepAfterFailure saves the rows that a failed run has rejected beside the dead-letter file, which still belongs to the
// earlier outputs. It returns the path, or "" if there are no such rows.
func (s *deadLetterSink) keepAfterFailure(ctx context.Context) (string, error) {
	var staged []string
	for _, name := range s.StagedFiles() {
		if info, err := os.Stat(name); err == nil && info.Size() > 0 { // Prepare and Commit remove staged files.
			staged = append(staged, name)
		}
	}
	if len(staged) == 0 || !s.isFile() {
		return "", nil
	}
	path := s.failedPath()
	return path, files.WriteFile(ctx, path, s.Mode, func(w io.Writer) (err error) {
		for _, name := range staged {
			err = errs.Join(err, copyFile(w, name))
		}
		return err
	})
}

func (s *deadLetterSink) failedPath() string {
	dir, name := filepath.Split(s.Path)
	stem, extension, _ := strings.Cut(name, ".")
	return dir + strings.TrimSuffix(stem+".failed."+extension, ".")
}

// removeFailedDeadLetters is called when the run has succeeded. It removes what an earlier run has kept after its failure,
// unless the pipeline itself reads or writes that file. paths is the result of Paths.
func (l *localRun) removeFailedDeadLetters(paths map[string]string) error {
	for _, sink := range l.sinks {
		s, ok := sink.(*deadLetterSink)
		if !ok || !s.isFile() || slices.Contains(slices.Collect(maps.Values(paths)), s.failedPath()) {
			continue
		}
		if err := os.Remove(s.failedPath()); err != nil && !errors.Is(err, os.ErrNotExist) {
			return files.WrapError("remove the rejected rows of a failed run", err)
		}
	}
	return nil
}

func copyFile(w io.Writer, name string) error {
	f, err := os.Open(name)
	if err == nil {
		_, err = io.Copy(w, f)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return files.WrapError(opKeepDeadLetters, err)
	}
	return nil
}

// keepDeadLetters is called when the run has failed, before its sinks are aborted.
func (l *localRun) keepDeadLetters(ctx context.Context) error {
	for _, b := range l.plan.Blocks {
		s, ok := l.sinks[b.Name].(*deadLetterSink)
		if !ok || ctx.Err() != nil {
			continue
		}
		path, err := s.keepAfterFailure(ctx)
		if err != nil {
			return err
		}
		if path != "" && l.opt.Note != nil {
			l.opt.Note(path, "holds the rows that the run rejected before it failed")
		}
	}
	return nil
}
