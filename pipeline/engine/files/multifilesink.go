package files

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/sdk/connector"
)

// MultiFileSink is a Sink that unpacks an archive into files. It writes each file as FileSink does, and publishes either
// all of them or none. It deletes no file of an earlier run.
//
// It keeps the names of all files in memory, but has at most fileConcurrency files open.
type MultiFileSink struct {
	ArchiveRoot
	Mode os.FileMode

	archive     *os.File
	namePattern *regexp.Regexp // pattern that every name must match; nil allows any name
	files       []stagedFile
	size        int64 // total size of the files

	mu          sync.Mutex
	createdDirs []string          // for Abort to remove
	fileSystems map[uint64]string // a directory on each file system that has unsynced files, by device
}

// stagedFile is a complete file under a temporary name.
type stagedFile struct {
	temp   Token // empty until the file is staged, and after it is published
	target string
	stream bool // target is not a regular file
}

const (
	// fileConcurrency is the number of files that are written concurrently. Syncing many files concurrently takes
	// little longer than syncing a single file.
	fileConcurrency = 16
	// maxSyncedFiles is the number of files up to which each file is synced. For more files it is faster to sync the
	// whole file system, although that also writes the data of other programs.
	maxSyncedFiles = 1000
)

var _ Sink = (*MultiFileSink)(nil)

// Stage returns the writer for the archive. A MultiFileSink has only one part.
func (s *MultiFileSink) Stage(context.Context, string) (io.Writer, error) {
	if s.archive != nil {
		return nil, errs.E(errs.Internal, "stage output", "an archive can have only one part")
	}
	var err error
	s.archive, err = scratch.CreateUnlinked("")
	return s.archive, err
}

// TrimHeader does nothing, because it applies only to sinks with several parts.
func (s *MultiFileSink) TrimHeader(io.Writer, int64) {}

// Prepare implements Sink.
func (s *MultiFileSink) Prepare(ctx context.Context) (Token, error) {
	info, err := s.archive.Stat()
	if err != nil {
		return "", WrapError("prepare output", err)
	}
	return "", s.prepare(ctx, s.archive, info.Size())
}

// prepare stages the files in the first size bytes of an archive.
func (s *MultiFileSink) prepare(ctx context.Context, archive *os.File, size int64) error {
	const op, scheme = "prepare output", "file://"
	contents, err := connector.Publication{Parts: []connector.Part{{File: archive, Size: size, Archive: true}}}.Files(connector.Endpoint{URI: scheme})
	if err != nil {
		return errs.E(errs.Corrupt, op, "%w", err)
	}
	for _, f := range contents {
		if name := f.URI[len(scheme):]; !s.allows(name) || s.namePattern != nil && !s.namePattern.MatchString(name) {
			return errs.E(errs.Corrupt, op, "the archive contains the file %q, which does not match the sink's URI", name).
				WithHint("nothing was written; check what the pipeline's Go steps do")
		}
		s.size += f.Size
	}
	s.files, s.fileSystems = make([]stagedFile, len(contents)), map[uint64]string{}
	err = concurrently(fileConcurrency, len(contents), func(i int) (err error) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		f := contents[i]
		contents[i] = connector.File{}
		s.files[i], err = s.stage(ctx, filepath.Join(s.Dir, f.URI[len(scheme):]), io.NewSectionReader(f, 0, f.Size))
		return err
	})
	if err != nil {
		return err
	}
	return s.syncFileSystems(op)
}

// concurrently calls do for the numbers 0 to n-1, up to limit at a time. It stops after the first error.
func concurrently(limit, n int, do func(i int) error) error {
	return parallel.Jobs(context.Background(), limit, n, func() func(int) error { return do })
}

// stage writes one file under a temporary name, and closes it.
func (s *MultiFileSink) stage(ctx context.Context, path string, content *io.SectionReader) (_ stagedFile, err error) {
	const op = "prepare output"
	f := &FileSink{Path: path, Mode: s.Mode, Temporary: len(s.files) > maxSyncedFiles}
	defer func() {
		if err != nil {
			err = errs.Join(err, f.Abort(ctx))
		}
	}()
	if err := f.resolveTarget(); err != nil {
		return stagedFile{}, err
	}
	staged := stagedFile{target: f.target, stream: f.stream}
	if f.stream {
		staged.target = path
	} else if err := s.prepareDir(filepath.Dir(f.target), f.Temporary); err != nil {
		return stagedFile{}, WrapError("stage output", err)
	}
	w, err := f.Stage(ctx, "")
	if err != nil {
		return stagedFile{}, err
	}
	if _, err := io.Copy(w, io.LimitReader(content, content.Size())); err != nil { // the limit reduces the size of the copy buffer
		return stagedFile{}, WrapError(op, err)
	}
	staged.temp, err = f.Prepare(ctx)
	return staged, err
}

// prepareDir creates a directory and its parents if necessary. If unsynced is set, it records the directory's file
// system for syncFileSystems.
func (s *MultiFileSink) prepareDir(dir string, unsynced bool) error {
	var info unix.Stat_t
	if errors.Is(unix.Stat(dir, &info), unix.ENOENT) {
		if err := s.prepareDir(filepath.Dir(dir), unsynced); err != nil {
			return err
		}
		err := os.Mkdir(dir, 0o755)
		if errors.Is(err, os.ErrExist) {
			return nil
		} else if err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.createdDirs = append(s.createdDirs, dir)
	} else if unsynced { // FileSink.Stage reports other errors
		s.mu.Lock()
		defer s.mu.Unlock()
		s.fileSystems[info.Dev] = dir
	}
	return nil
}

func (s *MultiFileSink) syncFileSystems(op string) error {
	for _, dir := range s.fileSystems {
		d, err := os.Open(dir)
		if err == nil {
			err = errors.Join(os.NewSyscallError("syncfs", unix.Syncfs(int(d.Fd()))), d.Close())
		}
		if err != nil {
			return WrapError(op, err)
		}
	}
	return nil
}

// Size returns the total size of the files. It is valid after Prepare.
func (s *MultiFileSink) Size() int64 { return s.size }

// Targets returns the files that Commit will replace. It is valid after Prepare.
func (s *MultiFileSink) Targets() []string {
	all := make([]string, 0, len(s.files))
	for _, f := range s.files {
		if !f.stream {
			all = append(all, f.target)
		}
	}
	return all
}

// Commit implements Sink.
func (s *MultiFileSink) Commit(context.Context, Token) error {
	s.createdDirs = nil
	if err := concurrently(fileConcurrency, len(s.files), func(i int) error { return s.files[i].publish() }); err != nil {
		return err
	}
	if err := s.syncDirs(); err != nil {
		return err
	}
	return s.closeArchive()
}

func (f *stagedFile) publish() (err error) {
	switch {
	case f.temp == "":
	case f.stream:
		err = (&FileSink{Path: f.target}).copyToStream(f.temp)
	default:
		if err = os.Rename(string(f.temp), f.target); err != nil {
			err = WrapError("commit output", err)
		}
	}
	if err == nil {
		f.temp = ""
	}
	return err
}

// syncDirs makes the new names of the files durable.
func (s *MultiFileSink) syncDirs() error {
	const op = "commit output"
	if len(s.files) > maxSyncedFiles {
		return s.syncFileSystems(op)
	}
	distinct := map[string]bool{}
	for _, target := range s.Targets() {
		distinct[filepath.Dir(target)] = true
	}
	dirs := slices.Collect(maps.Keys(distinct))
	if err := concurrently(fileConcurrency, len(dirs), func(i int) error { return fsx.SyncDir(dirs[i]) }); err != nil {
		return WrapError(op, err)
	}
	return nil
}

// Abort implements Sink. It also removes the directories that Prepare created.
func (s *MultiFileSink) Abort(context.Context) error {
	var firstErr error
	for _, f := range s.files {
		if f.temp == "" {
			continue
		}
		if err := os.Remove(string(f.temp)); firstErr == nil && err != nil && !errors.Is(err, os.ErrNotExist) {
			firstErr = WrapError("abort output", err)
		}
	}
	slices.Sort(s.createdDirs)
	for _, dir := range slices.Backward(s.createdDirs) {
		_ = unix.Rmdir(dir) // fails if another writer uses the directory
	}
	s.files, s.createdDirs = nil, nil
	return errors.Join(firstErr, s.closeArchive())
}

func (s *MultiFileSink) closeArchive() error {
	if s.archive == nil {
		return nil
	}
	if err := s.archive.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// Unpack extracts an archive produced by a cluster run into dir. uri is the sink's URI. The archive was written by a
// slice, so Unpack rejects any file whose name does not match uri.
//
// Errors: Corrupt if the archive contains such a file. In that case nothing is written.
func Unpack(ctx context.Context, archive *os.File, dir, uri string, mode os.FileMode) error {
	s := &MultiFileSink{Dir: dir, Mode: mode, archive: archive, namePattern: fileNamePattern(uri)}
	info, err := archive.Stat()
	if err != nil {
		return errors.Join(WrapError("prepare output", err), archive.Close())
	}
	return s.Extract(ctx, archive, info.Size())
}

// Extract unpacks and publishes the files of a complete archive, which has the given size.
func (s *MultiFileSink) Extract(ctx context.Context, archive *os.File, size int64) error {
	err := s.prepare(ctx, archive, size)
	if err == nil {
		err = s.Commit(ctx, "")
	}
	if err != nil {
		return errors.Join(err, s.Abort(context.WithoutCancel(ctx)))
	}
	return nil
}

// fileNamePattern returns a pattern that matches the file names in the archive of a sink with the given URI (see
// escapeName).
func fileNamePattern(uri string) *regexp.Regexp {
	path := strings.TrimPrefix(withoutScheme(uri), "/")
	column := regexp.MustCompile(`\{[^{}/]*\}`)
	var b strings.Builder
	at := 0
	for _, c := range column.FindAllStringIndex(path, -1) {
		b.WriteString(regexp.QuoteMeta(path[at:c[0]]) + `[^./\\][^/\\]*`)
		at = c[1]
	}
	return regexp.MustCompile(`(?s)^` + b.String() + regexp.QuoteMeta(path[at:]) + `$`)
}
