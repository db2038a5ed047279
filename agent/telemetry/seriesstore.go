package telemetry

import (
	"maps"
	"slices"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/runink/runink/internal/mapsx"
)

const (
	// seriesRetention is how long a slice's series are served after the slice exits, so that every scraper sees the
	// totals.
	seriesRetention = 5 * time.Minute
	// maxHerdSeries limits the series that one herd's slices can create on a node, so that no herd can displace
	// another herd's series.
	maxHerdSeries = 20_000
)

// family holds the metadata shared by all samples of one metric name.
type family struct {
	name, help string
	kind       dto.MetricType
}

// sample is one metric of a slice. It is immutable, because scrapes share it.
type sample struct {
	family
	metric *dto.Metric
}

// countSeries returns the number of Prometheus series that the samples expand to.
func countSeries(samples []sample) int {
	n := len(samples)
	for _, s := range samples {
		if h := s.metric.Histogram; h != nil {
			n += len(h.Bucket) + 2
		}
	}
	return n
}

// sampleSource identifies one of a slice's sample sets, each of which is replaced independently.
type sampleSource int

const (
	fromSteps sampleSource = iota
	fromProgram
	fromScraper
	numSources
)

type sliceSeries struct {
	samples [numSources][]sample
	ended   time.Time
	served  bool // scraped since the last change
}

type herdSeries struct {
	running map[string]*sliceSeries // by attempt ID
	ended   []*sliceSeries          // oldest first
	series  int
	dropped int
}

// seriesStore holds the metrics that slices produce themselves. The zero value is ready to use.
type seriesStore struct {
	mu    sync.Mutex
	herds map[string]*herdSeries
}

// put replaces an attempt's samples from one source. If the herd would exceed its series limit, the series of its
// finished slices are evicted first. If that is not enough, the new samples are dropped.
func (s *seriesStore) put(herd, id string, source sampleSource, samples []sample) {
	s.mu.Lock()
	defer s.mu.Unlock()
	mapsx.Init(&s.herds)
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
	added := countSeries(samples) - countSeries(x.samples[source])
	for h.series+added > maxHerdSeries && len(h.ended) > 0 {
		if !h.ended[0].served {
			h.dropped++
		}
		h.removeOldest()
	}
	if h.series+added > maxHerdSeries {
		h.dropped++
		return
	}
	h.series += added
	x.samples[source], x.served = samples, false
}

// end marks an attempt as finished, which starts the retention period of its series.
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
	for len(h.ended) > 0 && time.Since(h.ended[0].ended) > seriesRetention {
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

// drops returns, for each herd, how many times samples were dropped before any scrape had seen them.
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
