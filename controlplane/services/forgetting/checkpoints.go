package forgetting

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/rewrite"
)

const forRollback = " (kept for --rollback)"

// clean gives a checkpoint blobs without the subject, and returns it if there are new ones. which follows the name of each place.
func (s *stream) clean(ctx context.Context, c *checkpoint.Stream, which string) (*checkpoint.Stream, error) {
	changed, steps := false, map[string]rewrite.InState{}
	for i, saved := range c.Slices {
		if !slices.ContainsFunc(saved.Blocks, func(block string) bool { return !c.States[block].OfSource() }) {
			continue
		}
		res, clean, err := s.segments(ctx, saved.Segments)
		if err != nil {
			return nil, errs.Wrap("slice "+saved.Slice+which, err)
		}
		if clean != nil {
			c.Slices[i].Segments, changed = []checkpoint.Blob{*clean}, true
		}
		for block, n := range res.Steps {
			steps[block] = steps[block].Plus(n)
		}
	}
	for _, block := range slices.Sorted(maps.Keys(steps)) {
		s.noteStep(block, which, steps[block])
	}
	for _, block := range slices.Sorted(maps.Keys(c.Outputs)) {
		dropped, err := s.waiting(ctx, block, which, c.Outputs[block])
		if changed = changed || dropped; err != nil {
			return nil, errs.Wrap("output "+block+which, err)
		}
	}
	if !changed {
		return nil, nil
	}
	return c, nil
}

// segments copies those of a slice as one, because a later segment replaces keys of the earlier ones.
func (s *stream) segments(ctx context.Context, all []checkpoint.Blob) (tally, *checkpoint.Blob, error) {
	joined, err := s.h.Blobs.Scratch()
	if err != nil {
		return tally{}, nil, err
	}
	defer joined.Close()
	for _, b := range all {
		f, _, err := s.h.Blobs.File(ctx, b.Digest)
		if err == nil {
			_, err = io.Copy(joined, f)
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			return tally{}, nil, err
		}
	}
	return s.copyFile(ctx, joined, s.byEngine(ctx, rewrite.Request{State: true, Subjects: s.Names, Columns: s.columns, Words: s.values}), false)
}

func (s *stream) noteStep(block, which string, n rewrite.InState) {
	found := &v1.ForgetResponse{Run: s.id, Place: "step " + block + which, Rows: n.Dropped + n.Cleared}
	if n.Cleared > 0 {
		found.Remains = "groups of other keys lose the value and keep their other results; if such a group is the person's, forget its key with --column"
	}
	if s.counts[&s.record.InCheckpoints] += found.Rows; found.Rows > 0 {
		s.found = append(s.found, found)
	}
	if n.Left > 0 {
		s.keeps(found.Place, fmt.Sprintf("values that cannot be taken out of the state of other keys: %d; forget those keys with --column, or %s", n.Left, s.howToDelete()))
	}
}

// waiting cleans the parts that a sink does not have yet, and reports whether it has changed any.
func (s *stream) waiting(ctx context.Context, block, which string, o *checkpoint.Output) (changed bool, err error) {
	found := &v1.ForgetResponse{Run: s.id, Place: o.URI + " (not published yet)" + which}
	if o.Unpublished() == 0 {
		return false, nil
	}
	if s.spec == nil || s.spec.Stream.Layout.Outputs[block] != o.Rule {
		s.keeps(found.Place, "these rows cannot be searched without the version of the pipeline that wrote them; run that version and repeat the command, or "+s.howToDelete())
		return false, nil
	}
	without, count, err := s.copierOf(ctx, s.spec, s.plan, s.plan.Find(block), o.URI)
	left := int64(0)
	o.Rewrite(func(p *checkpoint.Part, offered bool) {
		if without == nil || err != nil {
			return
		}
		var n tally
		var clean *checkpoint.Blob
		if n, clean, err = s.copyBlob(ctx, p.Digest, without, offered); offered {
			left += n.Dropped
			return
		}
		if found.Rows, found.RowsByWords = found.Rows+n.Dropped, found.RowsByWords+n.byWords; clean != nil {
			p.Blob, p.Rows, changed = *clean, n.Kept, true
		}
	})
	s.counts[&s.record.DeadLettersByWords] += found.RowsByWords
	if s.counts[count] += found.Rows; found.Rows > 0 {
		s.found = append(s.found, found)
	}
	if left > 0 {
		s.keeps(found.Place, fmt.Sprintf("rows that stay, because the sink may have a part of their publication already: %d; "+
			"repeat the command when they are published, and delete them in that system", left))
	}
	return changed, err
}
