package engine

import (
	"maps"
	"sync"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk"
)

// Count holds the row and byte totals of one block since the start of the run.
type Count struct {
	In       int64
	Out      int64
	Rejected map[string]int64 // by kind
	Bytes    int64            // bytes read by a source or written by a sink
	// Why is the most frequent rejection reason, and WhyRows is the number of rows rejected for that reason.
	Why     string
	WhyRows int64
	// Measures holds the measurements of the block's quality rules in one slice (quality.Count). Merge drops them.
	Measures []int64 `json:",omitempty"`
	// FirstRows is quality.Count.FirstRows. Merge drops it too.
	FirstRows []string `json:",omitempty"`
}

// CountOf converts a count from the form in which checkpoints store it.
func CountOf(c checkpoint.Count) Count {
	return Count{In: c.In, Out: c.Out, Rejected: c.Rejected, Bytes: c.Bytes, Why: c.TopReason, WhyRows: c.TopReasonRows, Measures: c.Measures}
}

// Usage is the resource usage of one block.
type Usage struct {
	Busy    time.Duration // summed over all workers
	Memory  int64         // peak bytes of rows held in memory
	Spilled int64         // bytes written to disk
}

// Merge adds the usage of another slice that ran the same block.
func (u Usage) Merge(o Usage) Usage {
	return Usage{u.Busy + o.Busy, u.Memory + o.Memory, u.Spilled + o.Spilled}
}

var rejectKinds = [...]string{sdk.KindDecode, sdk.KindEncode, sdk.KindContract, sdk.KindLate, sdk.KindRefused, sdk.KindStep, sdk.KindUnmatched}

func kindIndex(kind string) int {
	for i, k := range rejectKinds {
		if k == kind {
			return i
		}
	}
	return len(rejectKinds) - 2 // only a step can return an unknown kind
}

// countDelta is what one chunk adds to a block's counts.
type countDelta struct {
	in, out, bytes int64
	busy           time.Duration
	rejected       [len(rejectKinds)]int64
	measures       []int64             // by quality rule; nil before the first row
	broken         map[int][]BrokenRow // by quality rule
}

// counters holds the totals of all blocks. A chunk is added when it is committed, so the totals include only output
// that has been passed to the exits.
type counters struct {
	mu      sync.Mutex
	names   []string
	rules   [][]plan.Quality // by block
	sums    []countDelta
	reasons map[rejectReason]int64

	firstRow time.Time
	times    []BlockTime // by block; nil before the first row
}

func (c *counters) add(ds []countDelta, reasons map[rejectReason]int64, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recordTimes(ds, began)
	for r, n := range reasons {
		mapsx.Init(&c.reasons)
		if _, ok := c.reasons[r]; ok || len(c.reasons) < maxReasons {
			c.reasons[r] += n
		}
	}
	for i := range ds {
		s, d := &c.sums[i], &ds[i]
		s.in += d.in
		s.out += d.out
		s.bytes += d.bytes
		s.busy += d.busy
		for k, n := range d.rejected {
			s.rejected[k] += n
		}
		if d.measures != nil && s.measures == nil {
			s.measures = make([]int64, len(d.measures))
		}
		for rule, rows := range d.broken {
			s.addBroken(rule, rows...)
		}
		for k, n := range d.measures {
			s.measures[k] = quality.Add(&c.rules[i][k], s.measures[k], n)
		}
	}
}

func (c *counters) snapshot() map[string]Count {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := make(map[string]Count, len(c.names))
	for i, name := range c.names {
		m[name] = c.count(i)
	}
	for r, rows := range c.reasons {
		n := m[c.names[r.block]]
		m[c.names[r.block]] = n.withReason(r.text, rows)
	}
	return m
}

// rows returns a number that increases whenever any block receives or emits a row.
func (c *counters) rows() (n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.sums {
		n += c.sums[i].in + c.sums[i].out
	}
	return n
}

// clearMeasures resets the quality rule measurements and the counts of rejection reasons.
func (c *counters) clearMeasures() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.sums {
		clear(c.sums[i].measures)
	}
	clear(c.reasons)
}

func (c *counters) clearMeasuresOf(b *block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.sums[b.Number].measures)
}

// get returns the count of one block.
func (c *counters) get(b *block) Count {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.count(b.Number)
	for r, rows := range c.reasons {
		if r.block == b.Number {
			n = n.withReason(r.text, rows)
		}
	}
	return n
}

// count returns the count of block i without the rejection reason. The caller must hold mu.
func (c *counters) count(i int) Count {
	s := &c.sums[i]
	n := Count{In: s.in, Out: s.out, Bytes: s.bytes, FirstRows: s.firstRows()}
	if rules := len(c.rules[i]); rules > 0 {
		n.Measures = make([]int64, rules)
		copy(n.Measures, s.measures)
	}
	for k, v := range s.rejected {
		if v != 0 {
			mapsx.Set(&n.Rejected, rejectKinds[k], v)
		}
	}
	return n
}

// withReason returns c with the given rejection reason, if that reason applies to more rows than c's current reason.
// If both apply to the same number of rows, the reason that sorts first is used.
func (c Count) withReason(reason string, rows int64) Count {
	if rows > c.WhyRows || rows == c.WhyRows && rows > 0 && reason < c.Why {
		c.Why, c.WhyRows = reason, rows
	}
	return c
}

// Merge adds the same block's counts from another slice.
func (c Count) Merge(o Count) Count {
	c.Measures, c.FirstRows = nil, nil
	c.In += o.In
	c.Out += o.Out
	c.Bytes += o.Bytes
	c = c.withReason(o.Why, o.WhyRows)
	if len(o.Rejected) > 0 {
		r := maps.Clone(c.Rejected)
		mapsx.Init(&r)
		for k, v := range o.Rejected {
			r[k] += v
		}
		c.Rejected = r
	}
	return c
}
