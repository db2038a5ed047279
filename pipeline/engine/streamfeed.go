package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk/connector/wire"
)

// Feeder is a Source that sends its rows as they come.
type Feeder interface {
	// Feed calls take with each piece until something fails, and passes on the positions that committed has. It returns
	// nil at the end of the rows.
	Feed(ctx context.Context, from wire.Stream, committed <-chan map[string]string, take func(wire.PieceHead, []byte) error) error
}

// feeding follows a Feeder.
type feeding struct {
	*followed
	noter
	lines  *lineFeed // nil for a connector
	pieces chan piece
	acks   chan map[string]string
	from   map[string]string // the positions at the start
	cutAt  map[string]string // at the last cut
	inside map[string]bool   // the splits that are between two positions
	text   *sourceRoot       // nil before the first rows
	offset int64
}

// piece is what a Feeder has sent, or else the end of its rows, or its failure.
type piece struct {
	wire.PieceHead
	data []byte
	rows int64
	end  bool
	err  error
}

func newFeeding(f *followed) *feeding {
	return &feeding{followed: f, pieces: make(chan piece, 8), acks: make(chan map[string]string, 1), inside: map[string]bool{}}
}

func (f *feeding) positions() map[string]string {
	all := map[string]string{}
	for name, x := range f.splits {
		if x.Position != "" {
			all[name] = x.Position
		}
	}
	return all
}

// cut also notes where the source begins, when it is called for the state that was restored.
func (f *feeding) cut() {
	if f.cutAt = f.positions(); f.from == nil {
		f.from = maps.Clone(f.cutAt)
		f.committed()
	}
}

func (f *feeding) committed() {
	select {
	case <-f.acks:
	default:
	}
	if len(f.cutAt) > 0 {
		f.acks <- f.cutAt
	}
}

func (f *feeding) listen(ctx context.Context) error {
	source, ok := f.s.r.job.Inputs[f.b.Name].(Feeder)
	if file, local := f.s.r.job.Inputs[f.b.Name].(*FileSource); local {
		f.lines = &lineFeed{followed: f.followed, source: file}
		source = f.lines
	} else if !ok {
		return errs.E(errs.Unimplemented, "follow source", "its input does not send rows as they come")
	}
	slice, away, inside := f.s.r.g.Slice, f.outage(), map[string]bool{}
	queue := func(p piece) error {
		p.rows = int64(bytes.Count(p.data, []byte{'\n'}))
		f.queued.Add(p.rows)
		select {
		case f.pieces <- p:
			f.s.poke()
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if err := f.releaseReplaced(ctx); err != nil {
		return err
	}
	if f.s.Start.ReleaseOnly {
		return queue(piece{end: true})
	}
	for {
		from := wire.Stream{ID: f.s.Start.ID, Temporary: f.s.Temporary, Copy: slice.Copy, Copies: slice.Copies, From: maps.Clone(f.from)}
		err := source.Feed(ctx, from, f.acks, func(head wire.PieceHead, data []byte) error {
			if head.Splits == nil {
				away.over()
			}
			if between(inside, &head, data); head.Position != "" {
				f.from[head.Split] = head.Position
			}
			return queue(piece{PieceHead: head, data: data})
		})
		if err == nil {
			return queue(piece{end: true})
		}
		if len(inside) > 0 && errors.Is(err, errs.Unavailable) {
			return fmt.Errorf("%w: %w", errInterrupted, err)
		} else if len(inside) > 0 {
			return err
		}
		if err := away.wait(ctx, f.s.Stream, err); err != nil {
			return queue(piece{err: err})
		}
	}
}

// errInterrupted says that a feed has broken off between two positions. Some of its rows have gone on, so only the last checkpoint
// is a place to begin again.
var errInterrupted = errors.New("interrupted")

// between keeps the set of the splits that have had rows since their last position.
func between(inside map[string]bool, head *wire.PieceHead, data []byte) {
	if head.Position != "" {
		delete(inside, head.Split)
	} else if len(data) > 0 {
		inside[head.Split] = true
	}
}

func (f *feeding) atHand() bool { return len(f.pieces) > 0 }

func (f *feeding) atCut() bool { return len(f.inside) == 0 }

func (f *feeding) next(context.Context) (chunk, error) {
	for f.inRound() {
		p := <-f.pieces
		if p.err != nil {
			f.failLater(p.err)
			break
		}
		f.queued.Add(-p.rows)
		if f.ended = p.end; p.Splits != nil {
			f.owns(*p.Splits...)
		}
		if p.end || p.Splits != nil {
			continue
		}
		x := f.split(p.Split)
		if len(p.data) > 0 && f.lines == nil { // Standard input is one text, whose offsets need no name.
			f.s.r.files.add(f.b.Name, f.offset, Split{Name: p.Split, told: p.Split + " behind " + orBeginning(x.Position)})
		}
		if between(f.inside, &p.PieceHead, p.data); len(p.data) > 0 || p.Position != "" && p.Position != x.Position {
			f.read(x, int64(len(p.data)))
		}
		if x.lag, x.unordered = p.Lag, p.Unordered; p.Position != "" {
			x.Position = p.Position
		}
		if p.AtEnd {
			x.atEnd(time.Second)
		}
		if len(p.data) > 0 {
			return f.chunkOf(x, p.data)
		}
	}
	return chunk{}, io.EOF
}

// orBeginning returns the first word of a position, which is the place. The rest is for its connector alone.
func orBeginning(position string) string {
	place, _, _ := strings.Cut(position, " ")
	return cmp.Or(place, "its beginning")
}

// open says how the rows are read. Connectors send JSON lines.
func (f *feeding) open() (*opened, error) {
	if f.lines != nil {
		return f.lines.opened, nil
	}
	return f.b.text(&Lookahead{head: format.Head{Whole: true}})
}

func (f *feeding) chunkOf(x *split, data []byte) (chunk, error) {
	if f.text == nil {
		opened, err := f.open()
		if err != nil {
			return chunk{}, err
		}
		if f.lines != nil {
			f.offset = int64(opened.Start)
		}
		f.text = &sourceRoot{r: f.s.r, b: f.b, opened: opened, chunks: &chunker{}, found: opened.Notes, later: &format.Later{}}
		f.s.r.layouts.add(f.b.Name, fileLayout{layout: opened.layout})
	}
	c := chunk{data: &data, base: f.offset, split: x, unordered: x.unordered}
	f.offset += int64(len(data))
	return c, nil
}

func (f *feeding) load(w *worker, c chunk) error {
	w.split, w.unordered = c.split, c.unordered
	return f.text.load(w, c)
}

func (f *feeding) close() error { return nil }

func (f *feeding) rest() error {
	for _, x := range f.own {
		if !x.unordered {
			x.release()
		}
	}
	if f.text != nil {
		f.tell(f.s.r, f.b, Split{}, f.text.notes())
	}
	f.s.r.files.forget(f.b.Name)
	return nil
}

func (f *feeding) release() error { return nil }
