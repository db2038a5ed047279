package engine

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/records"
)

// opened says how a text is read whose beginning was seen.
type opened struct {
	*format.Text
	// reshaped: the text is not that of the file.
	reshaped bool
	// decoder makes the decoder of one worker.
	decoder func() *records.Decoder
	written written // nil: every record is decoded
	layout  deadletter.Layout
	table   fielded // nil unless records have fields between separators
}

// textReader looks at the beginning of a text. An error means that it cannot be this source.
type textReader func(in *Lookahead) (*opened, error)

// Lookahead is a text of which the beginning was read already.
type Lookahead struct {
	rest io.Reader
	head format.Head
	path string // of the file
	live bool   // more may be long in coming, so the head grows only to the next line end
}

// grow reads on until the head has that many bytes, or all.
func (l *Lookahead) grow(size int) error {
	at := len(l.head.Data)
	size = max(size, at)
	l.head.Data = slices.Grow(l.head.Data, size-at)[:size]
	for at < size && !l.head.Whole {
		n, err := l.rest.Read(l.head.Data[at:])
		at += n
		if errors.Is(err, io.EOF) {
			l.head.Whole = true
		} else if err != nil {
			return err
		}
		if l.live && bytes.IndexByte(l.head.Data[at-n:at], '\n') >= 0 {
			break
		}
	}
	l.head.Data = l.head.Data[:at]
	return nil
}

// textSource reads a format whose files are known by F.
type textSource[F format.Framed] struct {
	want    *format.Source
	format  format.Format[F]
	decoder func(F) *records.Decoder
	written func(F) written // nil where no sink takes the records as they are
}

// firstHead is how much of a text is looked at first, in bytes: most headers are shorter,
// and a file of a few rows is in it whole.
const firstHead = 32 << 10

func (s *textSource[F]) open(in *Lookahead) (*opened, error) {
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
			o := &opened{Text: f.Text(), reshaped: reshaped, decoder: func() *records.Decoder { return s.decoder(f) }}
			if table, ok := any(f).(fielded); ok {
				n, index := table.Fields()
				o.table, o.layout = table, deadletter.LayoutOf(table.Separator(), n, index)
			}
			if s.written != nil {
				o.written = s.written(f)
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
