package engine

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/sdk/connector"
)

// appending is a Target that is one growing file. A delivery that is repeated overwrites its first try.
type appending struct {
	block string
	path  string
	mode  os.FileMode
}

// Deliver implements Target.
func (a appending) Deliver(_ context.Context, d *Delivery) (_ []connector.Refused, err error) {
	const op = "append to output"
	if err := os.MkdirAll(filepath.Dir(a.path), 0o755); err != nil {
		return nil, fileError(op, err)
	}
	f, err := os.OpenFile(a.path, os.O_WRONLY|os.O_CREATE, a.mode)
	if err != nil {
		return nil, fileError(op, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return nil, fileError(op, err)
	}
	skip := min(d.Header, d.Offset)
	switch {
	case !info.Mode().IsRegular():
		err = copyRange(f, d.File, skip, d.Size)
	case info.Size() < d.Offset:
		return nil, errs.E(errs.Invalid, op, "%s has %d bytes, and the run has written %d", a.path, info.Size(), d.Offset).
			WithHint("put the file back, or add --drop-state %s to begin it again", a.block)
	default:
		if _, err = f.Seek(d.Offset, io.SeekStart); err == nil {
			err = copyRange(f, d.File, skip, d.Size)
		}
		if err == nil {
			err = errors.Join(f.Truncate(d.Offset+d.Size-skip), f.Sync())
		}
		if err == nil && d.Offset == 0 {
			err = fsx.SyncDir(filepath.Dir(a.path))
		}
	}
	if err != nil {
		return nil, fileError(op, err)
	}
	return nil, nil
}

// Close implements Target.
func (appending) Close() error { return nil }

func (appending) takesAnyFile() {}

// numbered is a Target that writes new files for each delivery.
type numbered struct {
	dir  string // that URIs are relative to
	many bool   // a delivery is an archive
	mode os.FileMode
}

// Deliver implements Target.
func (n numbered) Deliver(ctx context.Context, d *Delivery) (_ []connector.Refused, err error) {
	if n.many {
		return nil, (&ManySink{Dir: n.dir, Mode: n.mode}).writeFrom(ctx, io.NewSectionReader(d.File, 0, d.Size))
	}
	path, err := FilePath(d.URI, n.dir)
	if err != nil {
		return nil, err
	}
	return nil, fillSink(ctx, &FileSink{Path: path, Mode: n.mode}, func(w io.Writer) error {
		if err := copyRange(w, d.File, 0, d.Size); err != nil {
			return fileError("write output", err)
		}
		return nil
	})
}

// Close implements Target.
func (numbered) Close() error { return nil }

func (numbered) takesAnyFile() {}

// printing is a Target that is standard output.
type printing struct {
	w     io.Writer
	begun bool
}

// Deliver implements Target.
func (p *printing) Deliver(_ context.Context, d *Delivery) ([]connector.Refused, error) {
	skip := d.Header
	if !p.begun {
		skip, p.begun = 0, true
	}
	if _, err := io.Copy(p.w, io.NewSectionReader(d.File, skip, d.Size-skip)); err != nil {
		return nil, fileError("write output", err)
	}
	return nil, nil
}

// Close implements Target.
func (*printing) Close() error { return nil }
