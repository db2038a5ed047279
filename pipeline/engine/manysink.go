package engine

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

// ManySink is a Sink that makes files of an archive, each as FileSink does: all of them or none.
// Files of an earlier run whose values do not come up again stay as they are.
type ManySink struct {
	Dir  string // that the names are relative to
	Mode os.FileMode

	archive *os.File
	named   *regexp.Regexp // what the names must be; nil: any
	files   []*FileSink
	size    int64 // of all files
}

var _ Sink = (*ManySink)(nil)

// Stage returns where the archive goes. A ManySink has one part.
func (s *ManySink) Stage(context.Context, string) (io.Writer, error) {
	if s.archive != nil {
		return nil, errs.E(errs.Internal, "stage output", "an archive has one part")
	}
	var err error
	s.archive, err = scratch.Unnamed("")
	return s.archive, err
}

// TrimHeader is for sinks of several parts.
func (s *ManySink) TrimHeader(io.Writer, int64) {}

// Prepare implements Sink.
func (s *ManySink) Prepare(ctx context.Context) (Token, error) {
	const op = "prepare output"
	if _, err := s.archive.Seek(0, io.SeekStart); err != nil {
		return "", fileError(op, err)
	}
	return "", s.prepare(ctx, s.archive)
}

func (s *ManySink) prepare(ctx context.Context, archive io.Reader) error {
	if err := s.unpack(ctx, archive); err != nil {
		return err
	}
	return s.each(func(f *FileSink) error {
		_, err := f.Prepare(ctx)
		return err
	})
}

// together is how many files wait for the disk at once: it writes many in hardly more time than one.
const together = 16

// each calls do for all files, several at a time.
func (s *ManySink) each(do func(*FileSink) error) error {
	var wg sync.WaitGroup
	all := make([]error, min(together, len(s.files)))
	for first := range all {
		wg.Go(func() {
			for i := first; i < len(s.files) && all[first] == nil; i += together {
				all[first] = do(s.files[i])
			}
		})
	}
	wg.Wait()
	return cmp.Or(all...) // the others are mostly the same
}

// unpack stages the files of an archive.
func (s *ManySink) unpack(ctx context.Context, from io.Reader) error {
	const op = "prepare output"
	writers := map[string]io.Writer{}
	for t := tar.NewReader(from); ; {
		h, err := t.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return errs.E(errs.Corrupt, op, "%w", err)
		}
		if !filepath.IsLocal(h.Name) || s.named != nil && !s.named.MatchString(h.Name) {
			return errs.E(errs.Corrupt, op, "the archive has a file %q, which the sink does not write", h.Name).
				WithHint("nothing was written; look at what the pipeline's own steps do")
		}
		w := writers[h.Name]
		if w == nil {
			f := &FileSink{Path: filepath.Join(s.Dir, h.Name), Mode: s.Mode}
			s.files = append(s.files, f)
			if w, err = f.Stage(ctx, ""); err != nil {
				return err
			}
			writers[h.Name] = w
		}
		n, err := io.Copy(w, t)
		if err != nil {
			return fileError(op, err)
		}
		s.size += n
	}
}

func (s *ManySink) targets() []string {
	var all []string
	for _, f := range s.files {
		all = append(all, f.targets()...)
	}
	return all
}

// Commit implements Sink.
func (s *ManySink) Commit(ctx context.Context, _ Token) error {
	if err := s.each(func(f *FileSink) error { return f.Commit(ctx, f.token) }); err != nil || s.archive == nil {
		return err
	}
	return s.archive.Close()
}

// Abort implements Sink.
func (s *ManySink) Abort(ctx context.Context) error {
	var all error
	for _, f := range s.files {
		all = errors.Join(all, f.Abort(ctx))
	}
	if s.archive != nil {
		if err := s.archive.Close(); !errors.Is(err, os.ErrClosed) {
			all = errors.Join(all, err)
		}
	}
	return all
}

// Unpack writes the files of an archive that a run on a cluster has made into dir. uri is the sink's:
// the archive is what a slice made of it, and a file with any other name is refused.
//
// Errors: Corrupt if there is one; then nothing is written.
func Unpack(ctx context.Context, archive *os.File, dir, uri string) error {
	s := &ManySink{Dir: dir, Mode: FileModeSink, archive: archive, named: namesOf(uri)}
	return s.writeFrom(ctx, io.NewSectionReader(archive, 0, math.MaxInt64))
}

// writeFrom writes the files of an archive that is complete.
func (s *ManySink) writeFrom(ctx context.Context, archive io.Reader) error {
	err := s.prepare(ctx, archive)
	if err == nil {
		err = s.Commit(ctx, "")
	}
	if err != nil {
		return errors.Join(err, s.Abort(context.WithoutCancel(ctx)))
	}
	return nil
}

// namesOf matches the names that the files of such a sink have in its archive (see escapeName).
func namesOf(uri string) *regexp.Regexp {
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
