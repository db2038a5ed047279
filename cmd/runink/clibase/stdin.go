package clibase

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/mattn/go-isatty"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// BufferedStdin lets the compiler sample the start of standard input while the run still reads all of it.
type BufferedStdin struct {
	In     io.Reader
	Inputs map[string]string // source files from --input
	buffer *os.File          // temporary copy of what has been read from In; nil until the first read
}

// Open implements compile.Stdin.
func (k *BufferedStdin) Open(source string) (io.ReadCloser, error) {
	if file, ok := k.Inputs[source]; ok && file != "-" {
		return os.Open(file)
	}
	if f, ok := k.In.(*os.File); ok {
		if isatty.IsTerminal(f.Fd()) {
			return nil, errs.E(errs.Invalid, "", "standard input is a terminal").WithHint("pipe rows to the command, redirect with < FILE, or write a contract")
		}
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return io.NopCloser(io.NewSectionReader(f, 0, info.Size())), nil
		}
	}
	if k.buffer == nil { // use a file, not memory, because columnar files and archives are read to the end
		f, err := os.CreateTemp("", "runink-stdin-")
		if err == nil {
			k.buffer, err = f, os.Remove(f.Name())
		}
		if err != nil {
			return nil, errs.E(errs.Exhausted, "", "%w", err).WithHint("set TMPDIR to a writable directory")
		}
	}
	sampled, err := k.buffered()
	return io.NopCloser(io.MultiReader(sampled, io.TeeReader(k.In, k.buffer))), err
}

func (k *BufferedStdin) buffered() (io.Reader, error) {
	size, err := k.buffer.Seek(0, io.SeekCurrent)
	return io.NewSectionReader(k.buffer, 0, size), err
}

// Rewind replaces standard input with a pipe that delivers the sampled bytes followed by the rest of the input. If
// reading the input fails, the returned context is cancelled before the pipe is closed, so that a run never mistakes
// partial input for the complete input.
func (k *BufferedStdin) Rewind(ctx context.Context) (context.Context, error) {
	const op = "read standard input"
	if k.buffer == nil {
		return ctx, nil
	}
	sampled, err := k.buffered()
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	unread := k.In
	if unread == os.Stdin {
		fd, err := unix.FcntlInt(uintptr(unix.Stdin), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			return nil, errs.Wrap(op, err)
		}
		unread = os.NewFile(uintptr(fd), os.Stdin.Name())
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if err := errors.Join(unix.Dup2(int(r.Fd()), unix.Stdin), r.Close()); err != nil {
		return nil, errs.Wrap(op, errors.Join(err, w.Close()))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { // not waited for: a read from standard input cannot be interrupted, so the goroutine ends with the process
		_, err := io.Copy(w, io.MultiReader(sampled, unread))
		if err != nil {
			cancel(errs.E(errs.Unavailable, op, "%w", err))
		}
		if err = errors.Join(w.Close(), k.buffer.Close()); err != nil {
			cancel(errs.Wrap(op, err))
		}
	}()
	return ctx, nil
}
