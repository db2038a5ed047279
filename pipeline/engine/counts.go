package engine

import (
	"maps"
	"sync"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/quality"
	"github.com/runink/runink/sdk"
)

// Count is what one block has seen: totals since the start.
type Count struct {
	In       int64
	Out      int64
	Rejected map[string]int64 // by kind
	Bytes    int64            // sources: read; sinks: written
	// Why is the most frequent reason of rejection, and WhyRows how many rows had it.
	Why     string
	WhyRows int64
	// Measures are those of the block's quality rules in one slice (quality.Count). Merge leaves them out.
	Measures []int64 `json:",omitempty"`
}

// Usage is what one block has taken.
type Usage struct {
	Busy    time.Duration // of all workers together
	Memory  int64         // the most bytes of rows that it has held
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
	return len(rejectKinds) - 2 // a kind that only a step can have made up
}

// delta is what one chunk adds to a block's count.
type delta struct {
	in, out, bytes int64
	busy           time.Duration
	rejected       [len(rejectKinds)]int64
	measures       []int64 // by quality rule; nil before the first row
}

// counters holds the totals; chunks add to them when they are committed, so that a total
// never includes a chunk whose output is not handed on.
type counters struct {
	mu    sync.Mutex
	names []string
	rules [][]plan.Quality // by block
	sums  []delta
	why   map[reason]int64

	firstRow time.Time
	times    []BlockTime // by block; nil before the first row
}

func (c *counters) add(ds []delta, why map[reason]int64, began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.measure(ds, began)
	for r, n := range why {
		if c.why == nil {
			c.why = map[reason]int64{}
		}
		if _, ok := c.why[r]; ok || len(c.why) < maxReasons {
			c.why[r] += n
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
	for r, rows := range c.why {
		n := m[c.names[r.block]]
		m[c.names[r.block]] = n.because(r.text, rows)
	}
	return m
}

// rows returns a number that grows with each row that any block sees.
func (c *counters) rows() (n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.sums {
		n += c.sums[i].in + c.sums[i].out
	}
	return n
}

// clearMeasures has quality rules and the reasons of rejections count anew.
func (c *counters) clearMeasures() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.sums {
		clear(c.sums[i].measures)
	}
	clear(c.why)
}

func (c *counters) clearMeasuresOf(b *block) {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.sums[b.Number].measures)
}

// of returns the count of one block.
func (c *counters) of(b *block) Count {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.count(b.Number)
	for r, rows := range c.why {
		if r.block == b.Number {
			n = n.because(r.text, rows)
		}
	}
	return n
}

// count is all but the reason. The caller holds mu.
func (c *counters) count(i int) Count {
	s := &c.sums[i]
	n := Count{In: s.in, Out: s.out, Bytes: s.bytes}
	if rules := len(c.rules[i]); rules > 0 {
		n.Measures = make([]int64, rules)
		copy(n.Measures, s.measures)
	}
	for k, v := range s.rejected {
		if v != 0 {
			if n.Rejected == nil {
				n.Rejected = map[string]int64{}
			}
			n.Rejected[rejectKinds[k]] = v
		}
	}
	return n
}

// because takes a reason in: of two that are as frequent the first by the alphabet stays.
func (c Count) because(why string, rows int64) Count {
	if rows > c.WhyRows || rows == c.WhyRows && rows > 0 && why < c.Why {
		c.Why, c.WhyRows = why, rows
	}
	return c
}

// Merge adds the counts of another slice that ran some of the same blocks.
func (c Count) Merge(o Count) Count {
	c.Measures = nil
	c.In += o.In
	c.Out += o.Out
	c.Bytes += o.Bytes
	c = c.because(o.Why, o.WhyRows)
	if len(o.Rejected) > 0 {
		r := maps.Clone(c.Rejected)
		if r == nil {
			r = map[string]int64{}
		}
		for k, v := range o.Rejected {
			r[k] += v
		}
		c.Rejected = r
	}
	return c
}
