package annotations

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/annotation"
)

// embedded is the store of the batches that a view lists.
type embedded struct {
	h         *service.Host
	v         barn.View
	summaries *summaryCache
}

// opened reads the blobs of a batch one after the other.
type opened struct {
	io.Reader
	files []*os.File
	size  int64
}

func openBlobs(ctx context.Context, h *service.Host, b *batch) (*opened, error) {
	o := &opened{}
	var readers []io.Reader
	for _, digest := range b.blobs() {
		f, size, err := h.Blobs.File(ctx, digest)
		if err != nil {
			o.close()
			return nil, err
		}
		readers, o.files, o.size = append(readers, f), append(o.files, f), o.size+size
	}
	o.Reader = io.MultiReader(readers...)
	return o, nil
}

func (o *opened) close() {
	for _, f := range o.files {
		f.Close()
	}
}

// readBatch calls fn for each line of a batch until it returns false, and reports whether it came to the end. The row of a
// deleted line is nil.
func readBatch(ctx context.Context, h *service.Host, b *batch, fn func(r *row, text []byte) bool) (whole bool, err error) {
	f, err := openBlobs(ctx, h, b)
	if err != nil { // The leader may have joined them since the view was taken.
		v, viewErr := h.Barn.View(ctx, barn.Linearizable)
		if viewErr != nil {
			return false, err
		}
		now, found, getErr := batches.Get(v, batchKey(b.ID))
		if !found || now.Digest == b.Digest {
			return false, errors.Join(err, getErr)
		}
		return readBatch(ctx, h, now, fn)
	}
	defer f.close()
	in := bufio.NewReaderSize(f, int(min(f.size, annotation.MaxLine))+1) // most calls of Add store one line
	for line := int64(1); ctx.Err() == nil; line++ {
		text, err := in.ReadSlice('\n')
		for ; errors.Is(err, bufio.ErrBufferFull); _, err = in.ReadSlice('\n') {
			text = []byte("{}\n") // It is too long, and so counts as unreadable.
		}
		if err != nil && (!errors.Is(err, io.EOF) || len(text) == 0) {
			return errors.Is(err, io.EOF), notEOF(err)
		}
		var r *row
		if len(bytes.TrimSpace(text)) > 0 {
			r = parseRow(b, line, text)
		}
		if !fn(r, text) {
			return false, nil
		}
	}
	return false, ctx.Err()
}

func notEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// candidates calls fn for the batches that may hold a match, until it returns false or an error.
func (e embedded) candidates(f *filter, fn func(*batch) (bool, error)) (err error) {
	listErr := batches.Each(e.v, "", func(b *batch) (more bool) {
		if s := e.summaries.get(b.content()); !f.takesBatch(b) || s != nil && !f.mayTake(s) {
			return true
		}
		more, err = fn(b)
		return more && err == nil
	})
	return errors.Join(listErr, err)
}

// matches is readBatch for the rows that a filter takes.
func (e embedded) matches(ctx context.Context, b *batch, f *filter, fn func(*row) bool) (whole bool, err error) {
	s := newSummary()
	whole, err = readBatch(ctx, e.h, b, func(r *row, _ []byte) bool {
		if r == nil {
			return true
		}
		if s.add(r); slices.Contains(f.masked, b.Herd) {
			r.Mask()
		}
		return !f.takes(r) || fn(r)
	})
	if whole {
		e.summaries.put(b.content(), s)
	}
	return whole, err
}

func (e embedded) each(ctx context.Context, f *filter, limit int, fn func(*row) bool) error {
	return e.candidates(f, func(b *batch) (bool, error) {
		return e.matches(ctx, b, f, func(r *row) bool {
			limit--
			return fn(r) && limit > 0
		})
	})
}

func (e embedded) remove(ctx context.Context, f *filter) (removed int64, from []int64, err error) {
	err = e.candidates(f, func(b *batch) (bool, error) {
		n, err := e.removeFrom(ctx, b, f)
		if n > 0 {
			removed, from = removed+n, append(from, b.ID)
		}
		return true, err
	})
	return removed, from, err
}

// removeFrom replaces a batch by a copy in which the lines that match are empty, so that the others keep their ids.
func (e embedded) removeFrom(ctx context.Context, b *batch, f *filter) (int64, error) {
	for {
		if none, err := e.matches(ctx, b, f, func(*row) bool { return false }); none || err != nil {
			return 0, err
		}
		c := change{ID: b.ID, Read: b.content()}
		var removed int64
		digest, _, err := e.h.WriteBlob(ctx, b.Herd, func(w io.Writer) (err error) {
			_, readErr := readBatch(ctx, e.h, b, func(r *row, text []byte) bool {
				switch {
				case r == nil:
				case f.takes(r):
					removed, text = removed+1, []byte("\n")
				default:
					c.Rows++
				}
				_, err = w.Write(text)
				return err == nil
			})
			return errors.Join(readErr, err)
		})
		if err != nil {
			return 0, err
		}
		if c.Rows > 0 {
			c.Digest = digest
		}
		var done bool
		if err := e.h.Propose(ctx, cmdReplace, c, "", &done); err != nil || done {
			return removed, err
		}
		v, err := e.h.Barn.View(ctx, barn.Linearizable)
		if err != nil {
			return 0, err
		}
		var present bool
		if b, present, err = batches.Get(v, batchKey(b.ID)); !present {
			return 0, err
		}
	}
}
