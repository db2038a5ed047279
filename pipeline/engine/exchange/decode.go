package exchange

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// Buffers is one worker's scratch space for encoding and decoding frames.
type Buffers struct {
	received, partial  vector.Batch
	origins            vector.Origins
	offsets, originals vector.Vector
	marks              vector.Vector
	outgoing           [2]vector.Vector // the offsets and original records of outgoing rows
}

// Payload is the content of a data frame. It is valid until the next Decode call with the same Buffers.
type Payload struct {
	// Rows is nil if the frame holds dead letters. DeadLetters then holds complete lines.
	Rows        *vector.Batch
	DeadLetters []byte
	// Partial means that Rows is this copy's share of a partial aggregate. Combined is the number of input rows that
	// were aggregated.
	Partial  bool
	Combined int
	// Count is the number of dead letters. For a partial aggregate, it is the number to add to the reader's input
	// row count.
	Count int64
}

// Decode decodes a data frame of the edge. Workers call it concurrently.
func (in *Inbound) Decode(f []byte, buf *Buffers) (Payload, error) {
	h, err := frame.ParseHeader(f)
	if err != nil {
		return Payload{}, errs.E(errs.Corrupt, "read edge", "%w", err)
	}
	body := f[frame.HeaderSize:]
	switch {
	case h.Flags&frame.Partial != 0:
		return in.decodePartial(h, body, buf)
	case in.e.Schema == "":
		return in.decodeDeadLetters(frame.NewCols(body, h.Rows))
	}
	rows, err := in.decodeRows(h, body, buf)
	return Payload{Rows: rows}, err
}

// decodeRows decodes the rows that Outbound.Encode wrote. Rows that have no source are attributed to the block that
// sent them.
func (in *Inbound) decodeRows(h frame.Header, body []byte, buf *Buffers) (_ *vector.Batch, err error) {
	b, from := &buf.received, &buf.origins
	from.Source, from.Split, from.Seq, from.Store = in.e.From, int(h.Split&0xffff), h.Seq, int(h.Mark)
	from.Original, from.Stored, from.Marks, from.Retracts = nil, nil, nil, h.Flags&frame.Retracts != 0
	if src := in.x.Slice.Plan.BlockByNumber(int(h.Split >> 16)); src != nil {
		from.Source = src.Name
	}
	if h.Flags&frame.HasFiles != 0 {
		if body, err = decodeFileNames(in.x.Names, from.Source, body); err != nil {
			return nil, err
		}
	}
	cols := frame.NewCols(body, h.Rows)
	if from.Store != 0 {
		if in.from != nil {
			from.Store = in.client.localStore(h.Mark)
		}
		store, err := in.x.stores.get(from.Store)
		if err != nil {
			return nil, err
		}
		from.Original, from.Stored = store.Original, store.Original
	}
	in.codec.Read(cols, b, len(in.e.Use))
	offsets, originals := &buf.offsets, &buf.originals
	if h.Flags&frame.HasOrigins != 0 {
		vector.ReadColumn(cols, offsets, in.x.offsetType(h))
	} else {
		offsets.Repeat(&vector.Vector{N: []int64{-1}}, cols.Rows())
	}
	if h.Flags&frame.HasRaw == 0 {
		originals = nil
	} else {
		vector.ReadColumn(cols, originals, vector.Type{Kind: vector.Text})
		if layouts := in.x.Layouts; layouts != nil {
			readLayouts(layouts, cols, from.Source)
		}
	}
	if h.Flags&frame.HasMarks != 0 {
		vector.ReadColumn(cols, &buf.marks, vector.Type{Width: 8})
		from.Marks = buf.marks.N
	}
	if err := cols.Close(); err != nil {
		return nil, errs.E(errs.Corrupt, "read rows", "from %s: %w", in.e.From, err)
	}
	from.Attach(offsets, originals)
	b.From = from
	return b, nil
}

func (in *Inbound) decodeDeadLetters(cols *frame.Cols) (Payload, error) {
	_, data := cols.Strings()
	rows := int64(cols.Rows())
	if err := cols.Close(); err != nil {
		return Payload{}, errs.E(errs.Corrupt, "read edge", "%s to %s: %w", in.e.From, in.e.To, err)
	}
	return Payload{DeadLetters: data, Count: rows}, nil
}

// decodePartial decodes a frame written by Shuffler.sendPartial. It succeeds only if the edge's reader is an
// operator.Combiner.
func (in *Inbound) decodePartial(h frame.Header, body []byte, buf *Buffers) (Payload, error) {
	const headerSize = 16
	if _, ok := in.e.Dst.Op.(operator.Combiner); !ok || !in.e.Partial || len(body) <= headerSize {
		return Payload{}, errs.E(errs.Corrupt, "read edge", "%s sent partial results that %s cannot accept", in.e.From, in.e.To)
	}
	spill.ReadBlock(&buf.partial, body[headerSize:], int(h.Rows))
	return Payload{Rows: &buf.partial, Partial: true, Combined: int(frame.U64(body, 0)), Count: int64(frame.U64(body, 1))}, nil
}
