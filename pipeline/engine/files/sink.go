package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/plan"
)

// Token identifies the data that Prepare made durable. It is passed to Commit, possibly in a later process.
type Token string

// Sink atomically publishes the output of a sink or dlq block, using a two-phase commit.
//
// Stage may be called for several parts, which may be written concurrently. Prepare makes all parts durable without
// publishing them. Commit publishes them, and is idempotent. Abort removes the staged data, is idempotent, and does
// nothing after Commit.
type Sink interface {
	Stage(ctx context.Context, part string) (io.Writer, error)
	Prepare(ctx context.Context) (Token, error)
	Commit(ctx context.Context, t Token) error
	Abort(ctx context.Context) error
}

// FileSink is a Sink that writes a single file. The parts are concatenated in the order in which they were staged.
//
// A regular file is replaced atomically, even if Path is a symlink to it. A pipe, terminal or device is never
// replaced; it is written to after the run has succeeded.
type FileSink struct {
	Path string
	// Mode is the file mode, before the umask is applied. When a file is replaced, Mode is also restricted to the
	// old file's permissions.
	Mode os.FileMode
	// Out, if not nil, receives the output instead of the file at Path. It is used for standard output, which must
	// not be reopened by path: if it is redirected to a file, that would overwrite the file from the start.
	Out io.Writer
	// Temporary means that the file is not needed after a crash, so it is not synced.
	Temporary bool

	target string // Path with symlinks resolved; empty until the first part is staged
	stream bool   // target is not a regular file
	parts  []*filePart
	token  Token
}

type filePart struct {
	f    *os.File
	w    io.Writer
	skip int64 // header bytes to skip; only the first part keeps its header
	done bool
}

var _ Sink = (*FileSink)(nil)

// resolveTarget determines what kind of file Path refers to.
func (s *FileSink) resolveTarget() error {
	if s.Out != nil {
		s.target, s.stream = "/stdout", true
		return nil
	}
	abs, err := filepath.Abs(s.Path)
	if err != nil {
		return WrapError("stage output", err)
	}
	s.target = ResolveLinks(abs)
	info, err := os.Stat(s.Path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return WrapError("stage output", err)
	case info.IsDir():
		return errs.E(errs.Invalid, "stage output", "%s is a directory", s.Path).WithHint("specify a file in that directory")
	}
	s.stream = !info.Mode().IsRegular()
	if !s.stream {
		s.Mode &= info.Mode().Perm()
	}
	return nil
}

// Stage creates a temporary file next to the target, creating the target's directory if necessary.
func (s *FileSink) Stage(context.Context, string) (io.Writer, error) {
	const op = "stage output"
	if s.target == "" {
		if err := s.resolveTarget(); err != nil {
			return nil, err
		}
	}
	dir, name := s.tempLocation(os.Getpid())
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, WrapError(op, err)
	}
	mode := s.Mode
	if s.stream {
		mode = 0o600 // other users can read the temporary directory
	}
	f, err := createTemp(filepath.Join(dir, name), mode)
	if err != nil {
		return nil, WrapError(op, err)
	}
	markInUse(f)
	p := &filePart{f: f, w: f}
	if !s.Temporary {
		p.w = &writebackFile{File: f}
	}
	s.parts = append(s.parts, p)
	return p.w, nil
}

// writebackFile makes the kernel write a file to disk while it grows, so that the final Sync has little left to do.
type writebackFile struct {
	*os.File
	size, flushed int64
}

// writebackBytes is the number of bytes after which writeback is started.
const writebackBytes = 8 << 20

// Write implements io.Writer.
func (d *writebackFile) Write(p []byte) (int, error) {
	n, err := d.File.Write(p)
	d.size += int64(n)
	if d.size-d.flushed >= writebackBytes && err == nil {
		// If the file system does not support this, Sync writes everything.
		_ = unix.SyncFileRange(int(d.Fd()), d.flushed, d.size-d.flushed, unix.SYNC_FILE_RANGE_WRITE)
		d.flushed = d.size
	}
	return n, err
}

// createTemp creates a new file whose name starts with prefix. Unlike os.CreateTemp it accepts a mode, to which the
// kernel applies the user's umask.
func createTemp(prefix string, mode os.FileMode) (*os.File, error) {
	for {
		f, err := os.OpenFile(prefix+strconv.FormatUint(rand.Uint64(), 36), os.O_RDWR|os.O_CREATE|os.O_EXCL, mode)
		if !errors.Is(err, os.ErrExist) {
			return f, err
		}
	}
}

// tempLocation returns the directory and the name prefix of a process's temporary files.
func (s *FileSink) tempLocation(pid int) (dir, prefix string) {
	dir = filepath.Dir(s.target)
	if s.stream {
		dir = os.TempDir()
	}
	const added = 32 // bytes added to the name, including createTemp's suffix
	name := filepath.Base(s.target)
	return dir, fmt.Sprintf(".%s.tmp-%d-", strings.ToValidUTF8(name[:min(len(name), maxName-added)], ""), pid)
}

// RemoveTempFiles removes the temporary files left by another process that exited without calling Abort.
func (s *FileSink) RemoveTempFiles(pid int) error {
	const op = "remove temporary output"
	if err := s.resolveTarget(); err != nil {
		return err
	}
	dir, prefix := s.tempLocation(pid)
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
		return WrapError(op, err)
	}
	return nil
}

// TrimHeader records that the first n bytes of the part written to w are the format's header. Only the first part
// keeps its header.
func (s *FileSink) TrimHeader(w io.Writer, n int64) {
	for i, p := range s.parts {
		if p.w == w && i > 0 {
			p.skip = n
		}
	}
}

// Prepare concatenates the parts and syncs the file. The token is the file's temporary name.
func (s *FileSink) Prepare(context.Context) (Token, error) {
	const op = "prepare output"
	if len(s.parts) == 0 {
		return "", errs.E(errs.Internal, op, "no part was staged for %s", s.Path)
	}
	first := s.parts[0]
	for _, p := range s.parts[1:] {
		if _, err := p.f.Seek(p.skip, io.SeekStart); err != nil {
			return "", WrapError(op, err)
		}
		if _, err := io.Copy(first.f, p.f); err != nil {
			return "", WrapError(op, err)
		}
		if err := p.discard(); err != nil {
			return "", WrapError(op, err)
		}
	}
	if !s.Temporary {
		if err := first.f.Sync(); err != nil {
			return "", WrapError(op, err)
		}
	}
	if err := first.f.Close(); err != nil {
		return "", WrapError(op, err)
	}
	s.token = Token(first.f.Name())
	return s.token, nil
}

// Append opens the prepared file for appending. Closing the returned writer syncs the file.
func (s *FileSink) Append() (io.WriteCloser, error) {
	f, err := os.OpenFile(string(s.token), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, WrapError("append to output", err)
	}
	return syncOnClose{f}, nil
}

type syncOnClose struct{ *os.File }

// Close implements io.Closer.
func (f syncOnClose) Close() error {
	if err := errors.Join(f.Sync(), f.File.Close()); err != nil {
		return WrapError("append to output", err)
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
	removeErr := os.Remove(p.f.Name())
	if errors.Is(removeErr, os.ErrNotExist) {
		removeErr = nil
	}
	return errors.Join(err, removeErr)
}

// Commit renames the prepared file over the target and syncs the directory.
func (s *FileSink) Commit(_ context.Context, t Token) error {
	const op = "commit output"
	if s.stream {
		return s.copyToStream(t)
	}
	err := os.Rename(string(t), s.target)
	if errors.Is(err, os.ErrNotExist) {
		if _, serr := os.Stat(s.target); serr == nil {
			err = nil // an earlier Commit already renamed it
		}
	}
	if err != nil {
		return WrapError(op, err)
	}
	for _, p := range s.parts {
		p.done = true
	}
	if err := fsx.SyncDir(filepath.Dir(s.target)); err != nil {
		return WrapError(op, err)
	}
	return nil
}

// Targets returns the files that Commit will replace. It is valid after Prepare.
func (s *FileSink) Targets() []string {
	if s.stream {
		return nil
	}
	return []string{s.target}
}

// copyToStream copies the prepared file to a target that is not a regular file.
func (s *FileSink) copyToStream(t Token) error {
	const op = "write output"
	from, err := os.Open(string(t))
	if err != nil {
		return WrapError(op, err)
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
		return WrapError(op, err)
	}
	for _, p := range s.parts {
		p.done = true
	}
	return nil
}

// Abort removes the temporary files.
func (s *FileSink) Abort(context.Context) error {
	var abortErr error
	for _, p := range s.parts {
		abortErr = errors.Join(abortErr, p.discard())
	}
	if abortErr != nil {
		return WrapError("abort output", abortErr)
	}
	return nil
}

// WriteFile calls fill to write a file that the user specified. It follows the rules of FileSink: the write is
// atomic, and it never replaces a symlink, pipe or device.
func WriteFile(ctx context.Context, path string, mode os.FileMode, fill func(io.Writer) error) (err error) {
	s := &FileSink{Path: path, Mode: mode}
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

// The modes of the files that commands write, before the umask is applied.
const (
	ModeShared  = 0o644
	ModePrivate = 0o600
)

// ModeOf returns the mode of an output's files. They are private if they may hold personal data, as rejected rows always may.
func ModeOf(p *plan.Plan, b *plan.Block) os.FileMode {
	isMarked := func(f plan.Field) bool { return f.PII != "" }
	if b.Kind == plan.KindDLQ || slices.ContainsFunc(p.FieldsForViewers(b, p.MaskedColumns(b, false)), isMarked) {
		return ModePrivate
	}
	return ModeShared
}

// StagedFiles returns the names of the temporary files that hold the staged parts.
func (s *FileSink) StagedFiles() []string {
	names := make([]string, len(s.parts))
	for i, p := range s.parts {
		names[i] = p.f.Name()
	}
	return names
}
