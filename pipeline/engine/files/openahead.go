package files

import (
	"context"
	"errors"

	"github.com/runink/runink/pipeline/parallel"
)

// openingSplit is a split that is being opened in the background. Opening a small file takes longer than reading it,
// and would otherwise keep all other workers waiting.
type openingSplit struct {
	reader splitReader
	done   *parallel.Future
}

// openAhead starts to open the next splits. Their number grows with the splits that have been read, because a limit may
// need only the first.
func (s *SourceReader) openAhead(ctx context.Context) {
	limit := min(s.splitsOpened, 2*(s.in.Workers-1), len(s.splits))
	for len(s.ahead) < limit && s.in.opensIndependently(&s.splits[len(s.ahead)]) {
		split, o := s.splits[len(s.ahead)], &openingSplit{}
		o.done = parallel.Go(func() (err error) {
			o.reader, err = s.in.prepareSplit(ctx, split)
			return err
		})
		s.ahead = append(s.ahead, o)
	}
}

// opensIndependently reports whether a split can be opened while another one is read. A connector's stream cannot.
func (in *Input) opensIndependently(split *Split) bool {
	opts := in.Block.FileOptions()
	if !split.Seekable || split.member != nil || opts.HasMemberPattern() {
		return false
	}
	_, isLocal := in.Source.(*FileSource)
	return isLocal
}

// openNext opens split, which has just been removed from the front of s.splits.
func (s *SourceReader) openNext(ctx context.Context, split Split) (splitReader, error) {
	defer func() {
		s.openAhead(ctx)
		s.splitsOpened++
	}()
	if len(s.ahead) == 0 {
		return s.in.openSplit(ctx, split, s.base)
	}
	o := s.ahead[0]
	s.ahead = s.ahead[1:]
	if err := o.done.Wait(); err != nil {
		return nil, err
	}
	o.reader.start(s.base)
	return o.reader, nil
}

// closeAhead closes the splits that will not be read. It does not matter if they could not be opened.
func (s *SourceReader) closeAhead() (err error) {
	for _, o := range s.ahead {
		if o.done.Wait() == nil {
			err = errors.Join(err, o.reader.close())
		}
	}
	s.ahead = nil
	return err
}
