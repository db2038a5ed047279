package engine

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"strconv"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format/csv"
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
	pieces chan piece
	acks   chan map[string]string
	from   map[string]string // the positions at the start
	cutAt  map[string]string // at the last cut
	inside map[string]bool   // the splits that are between two positions
	text   *sourceRoot       // nil before the first rows
	offset int64
}

// piece is what a Feeder has sent, or else the end of its rows.
type piece struct {
	wire.PieceHead
	data []byte
	end  bool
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
	if !ok {
		return errs.E(errs.Unimplemented, "follow source", "its input does not send rows as they come")
	}
	slice, away, inside := f.s.r.g.Slice, f.outage(), map[string]bool{}
	queue := func(p piece) error {
		select {
		case f.pieces <- p:
			f.s.poke()
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	for {
		from := wire.Stream{ID: f.s.Start.ID, Copy: slice.Copy, Copies: slice.Copies, From: maps.Clone(f.from)}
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
		if len(inside) > 0 { // Some of those rows have gone on, so only the last checkpoint is a place to begin again.
			return err
		}
		if err := away.wait(ctx, f.s.Stream, err); err != nil {
			return err
		}
	}
}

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
		if f.ended = p.end; p.Splits != nil {
			f.owns(*p.Splits...)
		}
		if p.end || p.Splits != nil {
			continue
		}
		x := f.split(p.Split)
		if len(p.data) > 0 {
			f.s.r.files.add(f.b.Name, f.offset, Split{Name: p.Split, told: p.Split + " behind " + orBeginning(x.Position)})
		}
		if between(f.inside, &p.PieceHead, p.data); len(p.data) > 0 || p.Position != "" && p.Position != x.Position {
			f.read(x, int64(len(p.data)))
		}
		if x.lag = p.Lag; p.Position != "" {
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

func orBeginning(position string) string {
	if position == "" {
		return "its beginning"
	}
	return position
}

func (f *feeding) chunkOf(x *split, data []byte) (chunk, error) {
	if f.text == nil {
		in := &Lookahead{}
		if in.head.Whole = true; f.b.Format == csv.Def.Name { // Its first line names the columns.
			in.head.Data = data
		} else {
			in.head.Data = []byte("{}\n")
		}
		opened, err := f.b.text(in)
		if err != nil {
			return chunk{}, err
		}
		f.text, data = &sourceRoot{r: f.s.r, b: f.b, opened: opened, chunks: &chunker{}}, data[opened.Start:]
		f.s.r.layouts.add(f.b.Name, fileLayout{layout: opened.layout})
	}
	c := chunk{data: &data, base: f.offset, split: x}
	f.offset += int64(len(data))
	return c, nil
}

func (f *feeding) load(w *worker, c chunk) error {
	w.split = c.split
	return f.text.load(w, c)
}

func (f *feeding) close() error { return nil }

func (f *feeding) rest() error {
	f.s.r.files.forget(f.b.Name)
	return nil
}

func (f *feeding) release() error { return nil }

// lineFeed follows standard input, or a file that was given instead of a source. Nothing can be read again, so a position
// only counts the bytes.
type lineFeed struct {
	*FileSource
	csv bool
}

// Feed implements Feeder.
func (l lineFeed) Feed(ctx context.Context, from wire.Stream, _ <-chan map[string]string, take func(wire.PieceHead, []byte) error) error {
	const name = "input"
	if from.Copy > 0 {
		return nil
	}
	if err := take(wire.PieceHead{Splits: &[]string{name}}, nil); err != nil {
		return err
	}
	pieces, failed := make(chan []byte), make(chan error, 1)
	go func() { failed <- l.read(ctx, pieces) }() // Nobody waits for it, because a read of a terminal cannot be interrupted.
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for bytesRead, last := 0, 0; ; {
		var err error
		select {
		case data := <-pieces:
			err = take(wire.PieceHead{Split: name, Position: "byte " + strconv.Itoa(bytesRead+len(data))}, data)
			bytesRead += len(data)
		case <-tick.C:
			if last == bytesRead {
				err = take(wire.PieceHead{Split: name, AtEnd: true}, nil)
			}
			last = bytesRead
		case err = <-failed:
			return err
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// read sends whole records as soon as they have come.
func (l lineFeed) read(ctx context.Context, pieces chan<- []byte) (err error) {
	in, err := l.Open(ctx, Split{}, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	var held []byte
	for buf := make([]byte, ChunkSize); ; {
		n, err := in.Read(buf)
		if err != nil && !errors.Is(err, io.EOF) {
			return errs.E(errs.Internal, "read source", "%v", err)
		}
		held = append(held, buf[:n]...)
		end := bytes.LastIndexByte(held, '\n') + 1
		for l.csv && end > 0 && bytes.Count(held[:end], []byte{'"'})%2 == 1 { // The line ends within a value.
			end = bytes.LastIndexByte(held[:end-1], '\n') + 1
		}
		if err != nil {
			end = len(held)
		}
		if end > 0 {
			select {
			case pieces <- held[:end:end]:
			case <-ctx.Done():
				return nil
			}
			held = bytes.Clone(held[end:])
		}
		if len(held) > maxRecord {
			return errs.E(errs.Invalid, "read source", "a record is longer than %d bytes", maxRecord).WithHint("write each row as one line")
		}
		if err != nil {
			return nil
		}
	}
}
