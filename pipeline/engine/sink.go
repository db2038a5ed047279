package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// Token names what Prepare made durable, for Commit, also of a later process.
type Token string

// Sink publishes the output of a sink or dlq block all at once. Stage may be called for
// several parts, which may be written concurrently; Prepare makes all of them durable
// without publishing; Commit publishes and may be repeated; Abort removes what was
// staged, may be repeated, and does nothing after Commit.
type Sink interface {
	Stage(ctx context.Context, part string) (io.Writer, error)
	Prepare(ctx context.Context) (Token, error)
	Commit(ctx context.Context, t Token) error
	Abort(ctx context.Context) error
}

// FileSink is a Sink that is one file. Parts are joined in the order of their staging.
//
// A file is replaced whole, also behind a link. A pipe, terminal or device is written to when
// the run has ended well, and is never replaced.
type FileSink struct {
	Path string
	// Mode is that of the file, less what the umask forbids. Who could not read or write the file
	// that was there cannot do so with the new one.
	Mode os.FileMode
	// Out is written to instead of Path, if not nil. That is how standard output is reached: to
	// open it by a path would begin at its start again where it is a file.
	Out io.Writer
	// Passing: nobody needs the file after a crash.
	Passing bool

	target string // the file behind Path, without links; "" before the first part
	stream bool   // target is no file
	parts  []*filePart
	token  Token
}

type filePart struct {
	f    *os.File
	w    io.Writer
	skip int64 // header bytes that only the first part keeps
	done bool
}

var _ Sink = (*FileSink)(nil)

// find looks at what the path leads to.
func (s *FileSink) find() error {
	if s.Out != nil {
		s.target, s.stream = "/stdout", true
		return nil
	}
	abs, err := filepath.Abs(s.Path)
	if err != nil {
		return fileError("stage output", err)
	}
	s.target = settle(abs)
	info, err := os.Stat(s.Path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return fileError("stage output", err)
	case info.IsDir():
		return errs.E(errs.Invalid, "stage output", "%s is a folder", s.Path).WithHint("name a file in it")
	}
	if s.stream = !info.Mode().IsRegular(); !s.stream {
		s.Mode &= info.Mode().Perm()
	}
	return nil
}

// Stage makes a temporary file beside the target, and the target's folder.
func (s *FileSink) Stage(context.Context, string) (io.Writer, error) {
	const op = "stage output"
	if s.target == "" {
		if err := s.find(); err != nil {
			return nil, err
		}
	}
	dir, name := s.staging(os.Getpid())
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fileError(op, err)
	}
	mode := s.Mode
	if s.stream {
		mode = 0o600 // the folder is one that others can read
	}
	f, err := createTemp(filepath.Join(dir, name), mode)
	if err != nil {
		return nil, fileError(op, err)
	}
	p := &filePart{f: f, w: f}
	if !s.Passing {
		p.w = &draining{File: f}
	}
	s.parts = append(s.parts, p)
	return p.w, nil
}

// draining has the kernel write a file to the disk while it grows, so that Sync has little left to do.
type draining struct {
	*os.File
	size, sent int64
}

// drainEvery is how many bytes are handed to the disk at a time.
const drainEvery = 8 << 20

// Write implements io.Writer.
func (d *draining) Write(p []byte) (int, error) {
	n, err := d.File.Write(p)
	if d.size += int64(n); d.size-d.sent >= drainEvery && err == nil {
		// Where the file system cannot do that, Sync does it all.
		_ = unix.SyncFileRange(int(d.Fd()), d.sent, d.size-d.sent, unix.SYNC_FILE_RANGE_WRITE)
		d.sent = d.size
	}
	return n, err
}

// createTemp makes a file whose name is new and begins with prefix. Unlike os.CreateTemp it takes a
// mode, from which the kernel takes away what the user's umask forbids.
func createTemp(prefix string, mode os.FileMode) (*os.File, error) {
	for {
		f, err := os.OpenFile(prefix+strconv.FormatUint(rand.Uint64(), 36), os.O_RDWR|os.O_CREATE|os.O_EXCL, mode)
		if !errors.Is(err, os.ErrExist) {
			return f, err
		}
	}
}

// staging is the folder of a process's temporary files, and how their names begin.
func (s *FileSink) staging(pid int) (dir, prefix string) {
	if dir = filepath.Dir(s.target); s.stream {
		dir = os.TempDir()
	}
	const added = 32 // bytes around the name, with those of createTemp
	name := filepath.Base(s.target)
	return dir, fmt.Sprintf(".%s.tmp-%d-", strings.ToValidUTF8(name[:min(len(name), maxName-added)], ""), pid)
}

// Clear removes what another process left that ended without Abort.
func (s *FileSink) Clear(pid int) error {
	const op = "remove temporary output"
	if err := s.find(); err != nil {
		return err
	}
	dir, prefix := s.staging(pid)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	if err != nil {
		return fileError(op, err)
	}
	return nil
}

// TrimHeader says how many bytes at the start of a part are the format's header.
func (s *FileSink) TrimHeader(w io.Writer, n int64) {
	for i, p := range s.parts {
		if p.w == w && i > 0 {
			p.skip = n
		}
	}
}

// Prepare joins the parts and syncs the file. The token is its temporary name.
func (s *FileSink) Prepare(context.Context) (Token, error) {
	const op = "prepare output"
	if len(s.parts) == 0 {
		return "", errs.E(errs.Internal, op, "%s has no part", s.Path)
	}
	first := s.parts[0]
	for _, p := range s.parts[1:] {
		if _, err := p.f.Seek(p.skip, io.SeekStart); err != nil {
			return "", fileError(op, err)
		}
		if _, err := io.Copy(first.f, p.f); err != nil {
			return "", fileError(op, err)
		}
		if err := p.discard(); err != nil {
			return "", fileError(op, err)
		}
	}
	if !s.Passing {
		if err := first.f.Sync(); err != nil {
			return "", fileError(op, err)
		}
	}
	if err := first.f.Close(); err != nil {
		return "", fileError(op, err)
	}
	s.token = Token(first.f.Name())
	return s.token, nil
}

// More appends to the prepared file. Its Close syncs.
func (s *FileSink) More() (io.WriteCloser, error) {
	f, err := os.OpenFile(string(s.token), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, fileError("append to output", err)
	}
	return synced{f}, nil
}

type synced struct{ *os.File }

// Close implements io.Closer.
func (f synced) Close() error {
	if err := errors.Join(f.Sync(), f.File.Close()); err != nil {
		return fileError("append to output", err)
	}
	return nil
}

func (p *filePart) discard() error {
	if p.done {
		return nil
	}
	p.done = true
	err := p.f.Close()
	if errors.Is(err, os.ErrClosed) {
		err = nil
	}
	rm := os.Remove(p.f.Name())
	if errors.Is(rm, os.ErrNotExist) {
		rm = nil
	}
	return errors.Join(err, rm)
}

// Commit renames the prepared file over the target and syncs the folder.
func (s *FileSink) Commit(_ context.Context, t Token) error {
	const op = "commit output"
	if s.stream {
		return s.pour(t)
	}
	err := os.Rename(string(t), s.target)
	if errors.Is(err, os.ErrNotExist) {
		if _, serr := os.Stat(s.target); serr == nil {
			err = nil // an earlier Commit did it
		}
	}
	if err != nil {
		return fileError(op, err)
	}
	for _, p := range s.parts {
		p.done = true
	}
	if err := fsx.SyncDir(filepath.Dir(s.target)); err != nil {
		return fileError(op, err)
	}
	return nil
}

func (s *FileSink) targets() []string {
	if s.stream {
		return nil
	}
	return []string{s.target}
}

// pour writes the prepared file to a target that is none.
func (s *FileSink) pour(t Token) error {
	const op = "write output"
	from, err := os.Open(string(t))
	if err != nil {
		return fileError(op, err)
	}
	if s.Out != nil {
		_, err = io.Copy(s.Out, from)
	} else if to, oerr := os.OpenFile(s.Path, os.O_WRONLY, 0); oerr != nil {
		err = oerr
	} else {
		_, err = io.Copy(to, from)
		err = errors.Join(err, to.Close())
	}
	if err = errors.Join(err, from.Close(), os.Remove(string(t))); err != nil {
		return fileError(op, err)
	}
	for _, p := range s.parts {
		p.done = true
	}
	return nil
}

// Abort removes the temporary files.
func (s *FileSink) Abort(context.Context) error {
	var all error
	for _, p := range s.parts {
		all = errors.Join(all, p.discard())
	}
	if all != nil {
		return fileError("abort output", all)
	}
	return nil
}

// WriteFile has fill write the file that a user named, by the rules of FileSink: whole or not at all,
// and without replacing a link, pipe or device.
func WriteFile(ctx context.Context, path string, mode os.FileMode, fill func(io.Writer) error) error {
	return fillSink(ctx, &FileSink{Path: path, Mode: mode}, fill)
}

func fillSink(ctx context.Context, s Sink, fill func(io.Writer) error) (err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Abort(ctx))
		}
	}()
	w, err := s.Stage(ctx, "")
	if err != nil {
		return err
	}
	if err := fill(w); err != nil {
		return err
	}
	token, err := s.Prepare(ctx)
	if err != nil {
		return err
	}
	return s.Commit(ctx, token)
}
