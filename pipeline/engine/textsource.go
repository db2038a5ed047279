package engine

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// Decoder reads the format of a source into one type.
type Decoder interface{ Type() Type }

// TextDecoder is a Decoder of a format of text.
type TextDecoder interface {
	Decoder
	// Open looks at the beginning of a text. An error means that it cannot be this source.
	Open(in *Lookahead) (*Opened, error)
}

// Opened says how a text is read whose beginning was seen.
type Opened struct {
	*format.Text
	// Reshaped: the text is not that of the file.
	Reshaped bool
	// Decoder makes the decoder of one worker.
	Decoder func() ChunkDecoder
	// Written is as in CopiedOf; nil: every record is decoded.
	Written Written

	layout deadletter.Layout
}

// Lookahead is a text of which the beginning was read already.
type Lookahead struct {
	rest io.Reader
	head format.Head
	path string // of the file
}

// grow reads on until the head has that many bytes, or all.
func (l *Lookahead) grow(size int) error {
	at := len(l.head.Data)
	l.head.Data = slices.Grow(l.head.Data, size-at)[:size]
	for at < size && !l.head.Whole {
		n, err := l.rest.Read(l.head.Data[at:])
		at += n
		if errors.Is(err, io.EOF) {
			l.head.Whole = true
		} else if err != nil {
			return err
		}
	}
	l.head.Data = l.head.Data[:at]
	return nil
}

// source is a Decoder for rows of type T and a format whose files are known by F.
type source[T any, F format.Framed] struct {
	row    *RowType[T]
	want   *format.Source
	format format.Format[F]
	rows   func(F) Rows[T]
	// written may be nil, as may its result.
	written func(F) Written
}

// SourceOf makes the decoder of a source block; rows makes what one worker reads chunks
// with.
func SourceOf[T any, F format.Framed](env *Env, name string, row *RowType[T], f format.Format[F], rows func(F) Rows[T]) Decoder {
	return &source[T, F]{row: row, want: env.source(name), format: f, rows: rows}
}

// CopiedOf is SourceOf for a source that only a sink of the same format reads. written makes what finds records that need
// no decoding.
func CopiedOf[T any, F format.Framed](env *Env, name string, row *RowType[T], f format.Format[F], rows func(F) Rows[T], written func(F) Written) Decoder {
	return &source[T, F]{row: row, want: env.source(name), format: f, rows: rows, written: written}
}

// source returns what the plan says of a source block.
func (e *Env) source(name string) *format.Source {
	i := slices.IndexFunc(e.plan.Blocks, func(b plan.Block) bool { return b.Name == name })
	return format.SourceOf(e.plan, &e.plan.Blocks[i])
}

// Type implements Decoder.
func (s *source[T, F]) Type() Type { return s.row }

// firstHead is how much of a text is looked at first, in bytes: most headers are shorter,
// and a file of a few rows is in it whole.
const firstHead = 32 << 10

// Open implements Decoder.
func (s *source[T, F]) Open(in *Lookahead) (*Opened, error) {
	if err := in.grow(firstHead); err != nil {
		return nil, err
	}
	want, reshaped := s.want.In(in.path), false
	if s.format.Reshape != nil {
		if reshape := s.format.Reshape(in.head.Data); reshape != nil {
			reshaped = true
			in.rest, in.head = reshape(io.MultiReader(bytes.NewReader(in.head.Data), in.rest)), format.Head{}
			if err := in.grow(firstHead); err != nil {
				return nil, err
			}
		}
	}
	for size := firstHead * 4; ; size *= 4 {
		f, err := s.format.Open(want, in.head)
		if err == nil {
			o := &Opened{Text: f.Text(), Reshaped: reshaped, Decoder: func() ChunkDecoder { return s.rows(f) }}
			if table, ok := any(f).(fielded); ok {
				n, index := table.Fields()
				o.layout = deadletter.LayoutOf(table.Separator(), n, index)
			}
			if s.written != nil {
				o.Written = s.written(f)
			}
			return o, nil
		}
		if !errors.Is(err, format.ErrShort) || in.head.Whole {
			return nil, err
		}
		if size > maxRecord {
			return nil, errs.E(errs.Invalid, "read source", "the first record is longer than %d bytes", maxRecord).
				WithHint("a record ends with its line: look whether the file is of the format that its name says")
		}
		if err := in.grow(size); err != nil {
			return nil, err
		}
	}
}
