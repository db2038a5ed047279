package backupstore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// directory is a store on a file system, usually a network file system.
type directory string

// stallTimeout is how long an operation may make no progress. It allows for the sync of a large file.
const stallTimeout = 5 * time.Minute

// progressReader calls progress after each read.
type progressReader struct {
	r        io.Reader
	progress func()
}

func (r progressReader) Read(p []byte) (int, error) {
	defer r.progress()
	return r.r.Read(p)
}

// interruptible runs fn, but stops waiting for it when ctx ends, or when fn has not called progress for stallTimeout.
// A system call on an NFS mount blocks for as long as the server is down. An abandoned result is closed.
func interruptible[T any](ctx context.Context, fn func(progress func()) (T, error)) (zero T, _ error) {
	if err := ctx.Err(); err != nil {
		return zero, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(os.ErrDeadlineExceeded) })
	defer stall.Stop()
	var result T
	done := make(chan error)
	go func() {
		var err error
		result, err = fn(func() { stall.Reset(stallTimeout) })
		select {
		case done <- err:
		case <-ctx.Done():
			if c, ok := any(result).(io.Closer); ok && err == nil {
				defer c.Close()
			}
		}
	}()
	select {
	case err := <-done:
		return result, describe(err)
	case <-ctx.Done():
		return zero, describe(context.Cause(ctx))
	}
}

func describe(err error) error {
	if _, hasKind := errors.AsType[*errs.Error](err); err == nil || hasKind {
		return err
	}
	kind := errs.Unavailable
	if errors.Is(err, fs.ErrNotExist) {
		kind = errs.NotFound
	}
	return errs.E(kind, "backup directory", "%w", err).WithHint("check that the directory is mounted and writable, and has free space")
}

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

func (d directory) Put(ctx context.Context, o bucket.Object, content io.Reader) error {
	_, err := interruptible(ctx, func(progress func()) (any, error) { return nil, d.put(o, progressReader{content, progress}) })
	return err
}

func (d directory) put(o bucket.Object, content io.Reader) error {
	if err := d.makeFolder(filepath.Dir(o.Name)); err != nil {
		return err
	}
	f, err := fsx.CreateAtomic(d.path(o.Name))
	if err != nil {
		return err
	}
	defer f.Discard()
	if _, err := io.Copy(f, bucket.Check(content, o.Size, o.SHA256)); err != nil {
		return err
	}
	return f.Commit()
}

// makeFolder durably creates d and a directory directly in it. The parent of d must exist.
func (d directory) makeFolder(name string) error {
	for _, dir := range []string{string(d), d.path(name)} {
		err := os.Mkdir(dir, 0o700)
		if err == nil {
			err = fsx.SyncDir(filepath.Dir(dir))
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

func (d directory) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	f, err := interruptible(ctx, func(func()) (*os.File, error) { return os.Open(d.path(name)) })
	if err != nil {
		return nil, err
	}
	r, w := io.Pipe() // makes the reads interruptible
	go func() {
		defer f.Close()
		_, err := interruptible(ctx, func(progress func()) (int64, error) { return io.Copy(w, progressReader{f, progress}) })
		w.CloseWithError(err)
	}()
	return r, nil
}

func (d directory) List(ctx context.Context) ([]string, error) {
	return interruptible(ctx, func(progress func()) (names []string, _ error) {
		err := fs.WalkDir(os.DirFS(string(d)), ".", func(name string, e fs.DirEntry, err error) error {
			progress()
			if err == nil && !e.IsDir() {
				names = append(names, name)
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		})
		slices.Sort(names)
		return names, err
	})
}

func (d directory) Delete(ctx context.Context, name string) error {
	_, err := interruptible(ctx, func(func()) (any, error) { return nil, os.Remove(d.path(name)) })
	if errors.Is(err, errs.NotFound) {
		return nil
	}
	return err
}
