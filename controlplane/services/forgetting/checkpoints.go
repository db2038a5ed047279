package forgetting

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

const rollbackSuffix = " (kept for --rollback)"

// cleanCheckpoint replaces the blobs of a checkpoint with copies that do not contain the subject. It returns the
// updated checkpoint, or nil if nothing changed. suffix is appended to each location that is reported.
func (s *streamSweep) cleanCheckpoint(ctx context.Context, c *checkpoint.Stream, suffix string) (*checkpoint.Stream, error) {
	changed, steps := false, map[string]rewrite.StateCounts{}
	for i, saved := range c.Slices {
		if !slices.ContainsFunc(saved.Blocks, func(block string) bool { return !c.States[block].IsSourcePosition() }) {
			continue
		}
		res, clean, err := s.cleanSegments(ctx, saved.Segments)
		if err != nil {
			return nil, errs.Wrap("slice "+saved.Slice+suffix, err)
		}
		if clean != nil {
			for _, b := range saved.Segments {
				s.noteReplaced(b.Digest, b.Size)
			}
			c.Slices[i].Segments, changed = []checkpoint.Blob{*clean}, true
		}
		for block, n := range res.Steps {
			steps[block] = steps[block].Plus(n)
		}
	}
	for block, step := range mapsx.Sorted(steps) {
		s.noteStep(block, suffix, step)
	}
	for block, output := range mapsx.Sorted(c.Outputs) {
		dropped, err := s.cleanUnpublished(ctx, block, suffix, output)
		changed = changed || dropped
		if err != nil {
			return nil, errs.Wrap("output "+block+suffix, err)
		}
	}
	if !changed {
		return nil, nil
	}
	return c, nil
}

// cleanSegments rewrites all state segments of a slice as a single blob, because a later segment overrides keys in
// the earlier ones.
func (s *streamSweep) cleanSegments(ctx context.Context, all []checkpoint.Blob) (tally, *checkpoint.Blob, error) {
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
	return s.copyFile(ctx, joined, s.engineFilter(ctx, rewrite.Request{State: true, Subjects: s.values, Columns: s.columns}), false)
}

func (s *streamSweep) noteStep(block, suffix string, n rewrite.StateCounts) {
	finding := &v1.ForgetResponse{Run: s.runID, Place: "step " + block + suffix, Rows: n.Dropped + n.Cleared}
	if n.Cleared > 0 {
		finding.Remains = "the value is removed from groups with other keys, which keep their other results; if such a group belongs to the person, forget its key with --column"
	}
	s.counts[&s.record.InCheckpoints] += finding.Rows
	if finding.Rows > 0 {
		s.findings = append(s.findings, finding)
	}
	if n.Left > 0 {
		s.noteRemaining(finding.Place, fmt.Sprintf("values that cannot be removed from the state of other keys: %d; forget those keys with --column, or %s", n.Left, s.deleteHint()))
	}
}

// cleanUnpublished removes the subject from the parts that have not been published to a sink yet, and reports
// whether any part changed.
func (s *streamSweep) cleanUnpublished(ctx context.Context, block, suffix string, o *checkpoint.Output) (changed bool, err error) {
	finding := &v1.ForgetResponse{Run: s.runID, Place: o.URI + " (not published yet)" + suffix}
	if o.Unpublished() == 0 {
		return false, nil
	}
	if s.spec == nil || s.spec.Stream.Layout.Outputs[block] != o.OutputConfig {
		s.noteRemaining(finding.Place, "these rows can be searched only with the pipeline version that wrote them; run that version and repeat the command, or "+s.deleteHint())
		return false, nil
	}
	filter, count, err := s.filterFor(ctx, s.spec, s.plan, s.plan.Find(block), o.URI)
	keptRows := int64(0)
	o.Rewrite(func(p *checkpoint.Part, offered bool) {
		if filter == nil || err != nil {
			return
		}
		var n tally
		var clean *checkpoint.Blob
		n, clean, err = s.copyBlob(ctx, p.Digest, filter, offered)
		if offered {
			keptRows += n.Dropped
			return
		}
		finding.Rows, finding.RowsByWords = finding.Rows+n.Dropped, finding.RowsByWords+n.byWords
		if clean != nil {
			p.Blob, p.Rows, changed = *clean, n.Kept, true
		}
	})
	s.counts[&s.record.DeadLettersByWords] += finding.RowsByWords
	s.counts[count] += finding.Rows
	if finding.Rows > 0 {
		s.findings = append(s.findings, finding)
	}
	if keptRows > 0 {
		s.noteRemaining(finding.Place, fmt.Sprintf("rows kept because the sink may already have received some of them: %d; repeat the command after they are published, and delete them in the external system", keptRows))
	}
	return changed, err
}
