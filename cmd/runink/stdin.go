package main

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/mattn/go-isatty"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// keptStdin lets the compiler look at the beginning of standard input, and a run still read all of it.
type keptStdin struct {
	in    io.Reader
	given map[string]string // files of sources, by --input
	kept  *os.File          // what was read of in; nil while nothing was
}

// open is a compile.Stdin.
func (k *keptStdin) open(source string) (io.ReadCloser, error) {
	if file, ok := k.given[source]; ok && file != "-" {
		return os.Open(file)
	}
	if f, ok := k.in.(*os.File); ok {
		if isatty.IsTerminal(f.Fd()) {
			return nil, errs.E(errs.Invalid, "", "it is a terminal").WithHint("give it rows by a pipe or by < FILE, or write a contract")
		}
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return io.NopCloser(io.NewSectionReader(f, 0, info.Size())), nil
		}
	}
	if k.kept == nil { // a file of columns or an archive is read to its end, so memory would not do
		f, err := os.CreateTemp("", "runink-stdin-")
		if err == nil {
			k.kept, err = f, os.Remove(f.Name())
		}
		if err != nil {
			return nil, errs.E(errs.Exhausted, "", "%w", err).WithHint("set TMPDIR to a folder that can be written")
		}
	}
	before, err := k.before()
	return io.NopCloser(io.MultiReader(before, io.TeeReader(k.in, k.kept))), err
}

func (k *keptStdin) before() (io.Reader, error) {
	size, err := k.kept.Seek(0, io.SeekCurrent)
	return io.NewSectionReader(k.kept, 0, size), err
}

// rewind makes standard input a pipe that has what was looked at, and then the rest. The context that it returns ends
// before the pipe does if that cannot be read, so that no run takes a part for the whole.
func (k *keptStdin) rewind(ctx context.Context) (context.Context, error) {
	const op = "read standard input"
	if k.kept == nil {
		return ctx, nil
	}
	before, err := k.before()
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	rest := k.in
	if rest == os.Stdin {
		fd, err := unix.FcntlInt(uintptr(unix.Stdin), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return nil, errs.Wrap(op, err)
		}
		rest = os.NewFile(uintptr(fd), os.Stdin.Name())
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if err := errors.Join(unix.Dup2(int(r.Fd()), unix.Stdin), r.Close()); err != nil {
		return nil, errs.Wrap(op, errors.Join(err, w.Close()))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { // nobody waits for it: a read of standard input cannot be interrupted, and ends with the process
		_, err := io.Copy(w, io.MultiReader(before, rest))
		if err != nil {
			cancel(errs.E(errs.Unavailable, op, "%w", err))
		}
		if err = errors.Join(w.Close(), k.kept.Close()); err != nil {
			cancel(errs.Wrap(op, err))
		}
	}()
	return ctx, nil
}
