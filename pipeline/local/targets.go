package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/sdk/connector"
)

// appendTarget is a Target that appends to a single file. A repeated delivery overwrites the earlier attempt.
type appendTarget struct {
	block string
	path  string
	mode  os.FileMode
}

// Deliver implements Target.
func (a appendTarget) Deliver(_ context.Context, d *streaming.Delivery) (_ []connector.Refused, err error) {
	const op = "append to output"
	if err := os.MkdirAll(filepath.Dir(a.path), 0o755); err != nil {
		return nil, files.WrapError(op, err)
	}
	f, err := os.OpenFile(a.path, os.O_WRONLY|os.O_CREATE, a.mode)
	if err != nil {
		return nil, files.WrapError(op, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return nil, files.WrapError(op, err)
	}
	skip := min(d.Header, d.Offset)
	switch {
	case !info.Mode().IsRegular():
		err = copyRange(f, d.File, skip, d.Size)
	case info.Size() < d.Offset:
		return nil, errs.E(errs.Invalid, op, "%s is %d bytes long, but the run has already written %d", a.path, info.Size(), d.Offset).
			WithHint("restore the file, or add --drop-state %s to start it again", a.block)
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
		return nil, files.WrapError(op, err)
	}
	return nil, nil
}

// Close implements Target.
func (appendTarget) Close() error { return nil }

func (appendTarget) TakesAnyFile() {}

// numberedTarget is a Target that writes new files for each delivery.
type numberedTarget struct {
	ledger string             // path of the hidden file that records the last publication
	root   *files.ArchiveRoot // set if each delivery is an archive of files
	mode   os.FileMode
}

// Deliver implements Target.
func (n numberedTarget) Deliver(ctx context.Context, d *streaming.Delivery) ([]connector.Refused, error) {
	if err := checkLedger(n.ledger, d); err != nil {
		return nil, err
	}
	if err := n.write(ctx, d); err != nil {
		return nil, err
	}
	return nil, files.WriteFile(ctx, n.ledger, n.mode, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, d.Series, d.Number)
		return err
	})
}

// ledgerPath returns the path of a numbered sink's ledger, in the directory common to all the sink's files. In path,
// * stands for partition values.
func ledgerPath(block, path string) string {
	prefix, _, _ := strings.Cut(path, "*")
	dir, _ := filepath.Split(prefix)
	return filepath.Join(dir, ".runink-"+url.PathEscape(block))
}

// checkLedger returns an error if the ledger is missing publications that the run has already made, for example
// because the directory was restored from a backup. Missing data files would not prove this, because consumers may
// move those files away.
func checkLedger(path string, d *streaming.Delivery) error {
	const op = "write output"
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return files.WrapError(op, err)
	}
	number, sameSeries := strings.CutPrefix(strings.TrimSpace(string(text)), d.Series+" ")
	if !sameSeries || d.Offset == 0 { // The output is starting from scratch.
		return nil
	}
	last, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return errs.E(errs.Corrupt, op, "%s is corrupt: %w", path, err).WithHint("delete it and run again")
	}
	if last+1 < d.Number {
		return errs.E(errs.Invalid, op, "%s is at publication %d, but the run has already written %d: the directory was restored from a backup", filepath.Dir(path), last, d.Number-1).
			WithHint("restore the later files if you have them, then delete %s and run again", path)
	}
	return nil
}

func (n numberedTarget) write(ctx context.Context, d *streaming.Delivery) error {
	if n.root != nil {
		return (&files.MultiFileSink{ArchiveRoot: *n.root, Mode: n.mode}).Extract(ctx, d.File, d.Size)
	}
	path, err := files.FilePath(d.URI, "") // The path already includes the directory.
	if err != nil {
		return err
	}
	return files.WriteFile(ctx, path, n.mode, func(w io.Writer) error {
		if err := copyRange(w, d.File, 0, d.Size); err != nil {
			return files.WrapError("write output", err)
		}
		return nil
	})
}

// Close implements Target.
func (numberedTarget) Close() error { return nil }

func (numberedTarget) TakesAnyFile() {}

// stdoutTarget is a Target that writes to standard output.
type stdoutTarget struct {
	w           io.Writer
	wroteHeader bool
}

// Deliver implements Target.
func (p *stdoutTarget) Deliver(_ context.Context, d *streaming.Delivery) ([]connector.Refused, error) {
	skip := d.Header
	if !p.wroteHeader {
		skip, p.wroteHeader = 0, true
	}
	if _, err := io.Copy(p.w, io.NewSectionReader(d.File, skip, d.Size-skip)); err != nil {
		return nil, files.WrapError("write output", err)
	}
	return nil, nil
}

// Close implements Target.
func (*stdoutTarget) Close() error { return nil }

// copyRange copies the byte range [from, to) of f to w. If w is a file, the kernel does the copying.
func copyRange(w io.Writer, f *os.File, from, to int64) error {
	_, err := f.Seek(from, io.SeekStart)
	if err == nil {
		_, err = io.CopyN(w, f, to-from)
	}
	return err
}
