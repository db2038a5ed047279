package arrow

import (
	"io"
	"sort"

	flatbuffers "github.com/google/flatbuffers/go"
)

// places says where the messages of a stream are.
type places struct {
	batches []placed
	others  []placed // the schema and the dictionaries, which the batches behind them need
}

type placed struct {
	from, to int64
	row      int64 // the number of a batch's first row
}

func (s *stream) places() (*places, error) {
	p, row := &places{}, int64(0)
	err := s.heads(func(h *head) bool {
		if h.kind != batchMessage {
			p.others = append(p.others, placed{from: h.from, to: h.to})
			return true
		}
		p.batches = append(p.batches, placed{h.from, h.to, row})
		if o := flatbuffers.UOffsetT(h.content.Offset(batchRows)); o != 0 {
			row += h.content.GetInt64(h.content.Pos + o)
		}
		return true
	})
	return p, err
}

// SeekRow implements format.Seeker: it leaves out the record batches before that of the row.
func (r *reader) SeekRow(row int64) (err error) {
	defer whole("its record batches", &err)
	if r.places == nil {
		if r.places, err = r.stream.places(); err != nil {
			return damaged("its record batches", err)
		}
	}
	all := r.places.batches
	i := sort.Search(len(all), func(i int) bool { return all[i].row > row }) - 1
	if i < 0 || all[i].row <= r.first {
		return nil
	}
	var pieces []io.Reader
	for _, m := range r.places.others {
		if m.from < all[i].from {
			pieces = append(pieces, io.NewSectionReader(r.stream.in, m.from, m.to-m.from))
		}
	}
	pieces = append(pieces, io.NewSectionReader(r.stream.in, all[i].from, r.stream.to-all[i].from))
	if r.in, err = r.stream.batches(io.MultiReader(pieces...)); err != nil {
		return err
	}
	r.batch, r.at, r.first = nil, 0, all[i].row
	return nil
}
