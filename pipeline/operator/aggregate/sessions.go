package aggregate

import (
	"slices"
	"sort"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// sessions decides which rows behind the watermark still count in a session.
//
// A row counts if it is inside an open session, or less than a gap behind the watermark and not before the end of a closed session
// of its key. So a closed session leaves a trace in the table for one more gap: a key with traceSuffix and without a value, whose
// timer is a gap after the session's end. An older row cannot move the start of a session back, because the traces are gone.
type sessions struct {
	*timed
	key []byte

	// The others are about the batch at hand, and are filled from its first row that is behind.
	in     *vector.Batch
	out    operator.Output
	keysOf operator.Keys
	byKey  map[string]*history
	noted  int // how many of the rows that count are in byKey
}

const traceSuffix = 0

// history is the sessions of a key, in order.
type history struct {
	spans  []span
	closed int64 // the end of the last one that was put out
	loaded bool  // it has those of the table
}

type span struct{ start, end int64 }

// add merges a span with those that it overlaps.
func (h *history) add(s span) {
	from := h.after(s.start)
	to := from
	for ; to < len(h.spans) && h.spans[to].start < s.end; to++ {
		s = span{min(s.start, h.spans[to].start), max(s.end, h.spans[to].end)}
	}
	h.spans = slices.Replace(h.spans, from, to, s)
}

// after returns the index of the first span that ends after a time.
func (h *history) after(t int64) int {
	return sort.Search(len(h.spans), func(i int) bool { return h.spans[i].end > t })
}

func (s *sessions) begin(in *vector.Batch, out operator.Output) {
	s.in, s.out, s.noted = in, out, 0
	clear(s.byKey)
}

// admit is the Admit of operator.Keyed.
func (s *sessions) admit(so *operator.Timely, row int, t, now int64) (bool, error) {
	if len(s.byKey) == 0 {
		if err := s.flush(s.out); err != nil {
			return false, err
		}
		columns := make([]*vector.Vector, s.keys)
		for i := range columns {
			columns[i] = s.in.Cols[s.g.keys[i]]
		}
		s.keysOf.Take(columns, s.in.Len)
	}
	for ; s.noted < len(so.Times); s.noted++ {
		s.historyOf(so.Row(s.noted)).add(span{so.Times[s.noted], s.due(so.Times[s.noted])})
	}
	h := s.historyOf(row)
	if !h.loaded {
		s.load(h, row)
	}
	if i := h.after(t); i < len(h.spans) {
		// A session that has ended for the row's split is closed for the row, even if another split keeps it from being put out.
		if open := h.spans[i].end > now; !open || h.spans[i].start <= t {
			return open, nil
		}
	}
	return s.due(t) > now && t >= max(h.closed, s.Forgotten), nil
}

func (s *sessions) historyOf(row int) *history {
	key, _ := s.keysOf.Of(row)
	h := s.byKey[string(key)]
	if h == nil {
		h = &history{closed: operator.NoTime}
		s.byKey[string(key)] = h
	}
	return h
}

func (s *sessions) load(h *history, row int) {
	key, _ := s.keysOf.Of(row)
	if h.loaded = true; s.Table.Find(key) {
		s.value = s.Table.Value(s.value[:0])
		s.parts = partials(s.parts, s.value)
		for _, p := range s.parts {
			h.add(span{p.first, s.due(p.last)})
		}
	}
	if s.findTrace(key) {
		h.closed = s.Table.Timer() - int64(s.Timed.Size)
	}
}

func (s *sessions) findTrace(key []byte) bool {
	s.key = append(append(s.key[:0], key...), traceSuffix)
	return s.Table.Find(s.key)
}

// closed notes the end of the last session that was put out for the table's chosen key. It is NoTime if there was none.
func (s *sessions) closed(group int, end int64) {
	if s.Ended { // A drain removes all traces.
		s.Forgotten = s.Now
	} else if end != operator.NoTime && s.due(end) > s.Now {
		s.findTrace(s.Table.Key())
		s.Table.Set(group, nil, s.due(end))
	}
}
