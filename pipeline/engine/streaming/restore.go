package streaming

import (
	"cmp"
	"context"
	"errors"
	"io"
	"reflect"
	"slices"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// restore reads the state of the slice's blocks from the last checkpoint.
func (s *Runner) restore(ctx context.Context) error {
	if err := s.openRowStores(); err != nil {
		return err
	}
	s.shapes = map[string]string{}
	for _, b := range s.blocks {
		if kept := s.slice.Plan.StateOf(b.Block.Block); kept != nil && b.IsStreaming() {
			shape, err := s.expand(kept.Shape)
			if err != nil {
				return err
			}
			s.shapes[b.Name] = shape
		}
	}
	current, states := s.sliceState(), s.Start.Slices
	sameIndex := slices.IndexFunc(states, func(x checkpoint.SliceState) bool {
		return x.Copy == current.Copy && x.Copies == current.Copies && slices.Equal(x.Blocks, current.Blocks)
	})
	s.needsFull = sameIndex < 0 || len(s.Start.Dropped) > 0
	if !s.needsFull {
		states = states[sameIndex : sameIndex+1]
	}
	for _, saved := range states {
		for i := 0; i < len(saved.Segments) && s.needsStateOf(&saved); i++ {
			if err := s.readSegment(ctx, saved.Segments[i]); err != nil {
				return err
			}
		}
	}
	if err := s.connectFeeds(); err != nil {
		return err
	}
	var err error
	for _, f := range s.sources {
		f.reader.snapshot()
		if f.rows != nil {
			f.rows.hasForeignRows = s.needsFull && s.slice.Copies > 1 && f.rows.Table.Len() > 0
			err = errors.Join(err, s.blockError(f.b, f.rows.Table.MarkRestored()))
		}
	}
	for _, b := range s.steps {
		err = errors.Join(err, s.blockError(b, b.keyed.Store().MarkRestored()))
	}
	s.needsFull = s.needsFull && len(s.shapes) > 0
	return err
}

// needsStateOf reports whether a slice of the checkpoint had state that now belongs to this slice.
func (s *Runner) needsStateOf(old *checkpoint.SliceState) bool {
	sharesKeyGroup := false
	for group := range vector.KeyGroups {
		sharesKeyGroup = sharesKeyGroup || s.ownsGroup(group) && vector.Owner(group, max(old.Copies, 1)) == old.Copy
	}
	return slices.ContainsFunc(old.Blocks, func(name string) bool { return s.keepsStateOf(name) && (sharesKeyGroup || s.byName[name].keyed == nil) })
}

func (s *Runner) keepsStateOf(block string) bool {
	return s.shapes[block] != "" && !slices.Contains(s.Start.Dropped, block)
}

func (s *Runner) ownsGroup(group int) bool {
	return vector.Owner(group, max(s.slice.Copies, 1)) == s.slice.Copy
}

func (s *Runner) readSegment(ctx context.Context, b checkpoint.Blob) error {
	f, err := s.Store.Open(ctx, b)
	if err == nil {
		s.segments = append(s.segments, blobFile{b, f})
		err = state.ReadSegment(io.NewSectionReader(f, 0, b.Size), s.readSection)
	}
	if err == nil && s.needsFull {
		err, s.segments = closeBlobs(s.segments), nil
	}
	if errors.Is(err, errs.Corrupt) || errors.Is(err, errs.NotFound) {
		return errs.E(errs.Invalid, "restore checkpoint", "%v", err).
			WithHint("the checkpoint was not modified; restore its store from a backup, or start from scratch with --reread")
	}
	return err
}

func (s *Runner) readSection(head *sectionHeader) (func(*state.Record) error, error) {
	if !s.keepsStateOf(head.Block) {
		return nil, nil
	}
	b := s.byName[head.Block]
	if head.Shape != s.shapes[b.Name] {
		return nil, s.blockError(b, errs.E(errs.Invalid, "restore checkpoint", "the checkpoint has %s, but the pipeline has %s", head.Shape, s.shapes[b.Name]).
			WithHint("undo the change, or add --drop-state %s; the checkpoint was not modified", b.Name))
	}
	if i := slices.IndexFunc(s.sources, func(f *streamSource) bool { return f.b == b }); i >= 0 {
		for name, x := range head.Splits {
			if old := s.sources[i].splits[name]; x != nil && (old == nil || old.N <= x.N) {
				s.sources[i].splits[name] = x
			}
		}
		s.sources[i].feedName = head.Feed
		restore, err := s.sources[i].restoreRows(head)
		return restore, s.blockError(b, err)
	}
	k := b.keyed
	if head.Clock != nil {
		k.Now, k.Rows, k.RightReady = max(k.Now, head.Clock.Now), max(k.Rows, head.Clock.Rows), k.RightReady || head.RightReady
		k.QueuedUntil = max(k.QueuedUntil, head.Clock.QueuedUntil)
		if k.Forgotten != 0 {
			k.Forgotten = max(k.Forgotten, cmp.Or(head.Clock.Forgotten, head.Clock.Now))
		}
	}
	s.needsFull = s.needsFull || !reflect.DeepEqual(head.Forms, k.Schemas) // Rewrite all rows if a schema changed, so that a new pii tag covers them too.
	var migrate func([]byte) []byte
	if !slices.Equal(head.Fields, k.Fields) {
		migrate, s.needsFull = k.Migrate(head.Fields), true
	}
	return func(r *state.Record) error {
		if !s.ownsGroup(r.Group) {
			return nil
		}
		if migrate != nil && !r.Deleted {
			r.Value = migrate(r.Value)
		}
		k.Store().Apply(r)
		return nil
	}, nil
}
