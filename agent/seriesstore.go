package agent

import (
	"maps"
	"slices"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"
)

const (
	// keepSeries is how long the series of a slice are served after its end, so that every scraper sees the totals.
	keepSeries = 5 * time.Minute
	// maxHerdSeries bounds the series that the slices of one herd make on a node. No herd can displace another's.
	maxHerdSeries = 20_000
)

// family is what the samples of one metric name have in common.
type family struct {
	name, help string
	kind       dto.MetricType
}

// sample is one metric of a slice. It is never changed, because scrapes share it.
type sample struct {
	family
	metric *dto.Metric
}

// countSeries is how many series Prometheus makes of the samples.
func countSeries(samples []sample) int {
	n := len(samples)
	for _, s := range samples {
		if h := s.metric.Histogram; h != nil {
			n += len(h.Bucket) + 2
		}
	}
	return n
}

// origin tells apart the sets of samples that a slice replaces independently.
type origin int

const (
	fromSteps origin = iota
	fromProgram
	fromScraper
	origins
)

type sliceSeries struct {
	samples [origins][]sample
	ended   time.Time
	served  bool // since the last change
}

type herdSeries struct {
	running map[string]*sliceSeries // by attempt
	ended   []*sliceSeries          // oldest first
	series  int
	dropped int
}

// seriesStore holds the metrics that slices make themselves. Its zero value is ready for use.
type seriesStore struct {
	mu    sync.Mutex
	herds map[string]*herdSeries
}

// put replaces an attempt's samples of one origin. If the herd has too many series, its ended slices make room. If
// that is not enough, the samples are dropped.
func (s *seriesStore) put(herd, id string, from origin, samples []sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.herds == nil {
		s.herds = map[string]*herdSeries{}
	}
	h := s.herds[herd]
	if h == nil {
		h = &herdSeries{running: map[string]*sliceSeries{}}
		s.herds[herd] = h
	}
	x := h.running[id]
	if x == nil {
		x = &sliceSeries{}
		h.running[id] = x
	}
	more := countSeries(samples) - countSeries(x.samples[from])
	for h.series+more > maxHerdSeries && len(h.ended) > 0 {
		if !h.ended[0].served {
			h.dropped++
		}
		h.removeOldest()
	}
	if h.series+more > maxHerdSeries {
		h.dropped++
		return
	}
	h.series += more
	x.samples[from], x.served = samples, false
}

// end starts the time for which an attempt's series are still served.
func (s *seriesStore) end(herd, id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.herds[herd]
	if h == nil || h.running[id] == nil {
		return
	}
	h.expire()
	h.running[id].ended = time.Now()
	h.ended = append(h.ended, h.running[id])
	delete(h.running, id)
}

func (h *herdSeries) expire() {
	for len(h.ended) > 0 && time.Since(h.ended[0].ended) > keepSeries {
		h.removeOldest()
	}
}

func (h *herdSeries) removeOldest() {
	for _, samples := range h.ended[0].samples {
		h.series -= countSeries(samples)
	}
	h.ended[0] = nil
	h.ended = h.ended[1:]
}

// drops returns for each herd how often samples were dropped before any scrape had seen them.
func (s *seriesStore) drops() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]int{}
	for name, h := range s.herds {
		out[name] = h.dropped
	}
	return out
}

// gather returns all samples, grouped by name.
func (s *seriesStore) gather() []*dto.MetricFamily {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []*dto.MetricFamily
	byName := map[string]*dto.MetricFamily{}
	for _, h := range s.herds {
		h.expire()
		for _, x := range slices.AppendSeq(slices.Clone(h.ended), maps.Values(h.running)) {
			x.served = true
			for _, m := range slices.Concat(x.samples[:]...) {
				f := byName[m.name]
				if f == nil {
					f = &dto.MetricFamily{Name: new(m.name), Help: new(m.help), Type: new(m.kind)}
					byName[m.name] = f
					out = append(out, f)
				}
				f.Metric = append(f.Metric, m.metric)
			}
		}
	}
	return out
}
