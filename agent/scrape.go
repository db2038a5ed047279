package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/runink/runink/internal/plan"
)

// The agent scrapes programs on its own schedule and serves what it has, so a slow program never delays a scrape of
// the node. Each name gets programPrefix and loses its type, as in Prometheus's federation: two programs may give one
// name different types, and a scrape with both would be invalid.
const (
	programPrefix = "runink_program_"

	firstScrape   = time.Second // these three before TimeScale
	scrapeEvery   = 10 * time.Second
	scrapeTimeout = 5 * time.Second

	maxScrapeBytes  = 1 << 20
	maxScrapeSeries = 2000
	maxSeriesBytes  = 1024 // name and labels
	maxSeriesLabels = 16
)

// Reasons why a scrape fails. Their texts are values of the label "reason".
var (
	errScrapeStatus    = errors.New("status")
	errScrapeLimit     = errors.New("limit")
	errScrapeMalformed = errors.New("malformed")
)

func scrapeReason(err error) string {
	for _, reason := range []error{errScrapeStatus, errScrapeLimit, errScrapeMalformed} {
		if errors.Is(err, reason) {
			return reason.Error()
		}
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "timeout"
	}
	return "unreachable"
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// startScraping scrapes the slice's program until stopScraping or scrapeLast. After a failure the last good samples stay.
func (m *sliceMetrics) startScraping(ctx context.Context, at plan.Metrics, dial dialFunc) {
	a := m.t.a
	failed := family{"runink_slice_scrape_failed", "1 if the last scrape of a slice's program failed, with the reason.", dto.MetricType_GAUGE}
	logged := ""
	scrape := func(ctx context.Context) {
		text, err := fetchMetrics(ctx, at, dial, a.scaled(scrapeTimeout))
		if ctx.Err() != nil {
			return
		}
		var samples []sample
		if err == nil {
			samples, err = m.programSamples(text)
		}
		state := &dto.Metric{Label: m.labels, Gauge: &dto.Gauge{Value: new(0.0)}}
		if err == nil {
			m.put(fromProgram, samples)
		} else {
			reason := scrapeReason(err)
			state.Label, state.Gauge.Value = m.with(label("reason", reason)), new(1.0)
			if reason != logged {
				m.t.log.Warn("the scrape of the slice's program failed", "err", fmt.Sprintf("%.300s", err))
				logged = reason
			}
		}
		m.put(fromScraper, []sample{{failed, state}})
	}
	loop, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for pause := firstScrape; sleep(loop, a.scaled(pause)) == nil; pause = scrapeEvery {
			scrape(loop)
		}
	})
	m.stopScraping = func() {
		cancel()
		wg.Wait()
	}
	m.scrapeLast = sync.OnceFunc(func() {
		m.stopScraping()
		scrape(ctx)
	})
}

// fetchMetrics makes one request. It follows no redirect and uses no proxy.
func fetchMetrics(ctx context.Context, at plan.Metrics, dial dialFunc, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	u := url.URL{Scheme: "http", Host: "127.0.0.1:" + strconv.Itoa(at.Port), Path: at.Path}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "text/plain;version=0.0.4")
	transport := &http.Transport{
		// The transport's own context for dialing outlives the request.
		DialContext:       func(_ context.Context, network, address string) (net.Conn, error) { return dial(ctx, network, address) },
		DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: 16 << 10,
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%w: %s answered %d", errScrapeStatus, at.Path, resp.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxScrapeBytes+1))
	if len(text) > maxScrapeBytes {
		return nil, fmt.Errorf("%w: the answer has more than %d bytes", errScrapeLimit, maxScrapeBytes)
	}
	return text, err
}

// parseMetrics reads each line of Prometheus's text format as a series without a type.
func parseMetrics(text []byte) (_ map[string]*dto.MetricFamily, err error) {
	// The limits come first, because a parsed series takes many times the memory of its line.
	var lines bytes.Buffer
	series := 0
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			if series++; series > maxScrapeSeries || len(line) > maxSeriesBytes {
				return nil, fmt.Errorf("%w: at most %d series of %d bytes each are allowed", errScrapeLimit, maxScrapeSeries, maxSeriesBytes)
			}
			lines.Write(line)
		}
		lines.WriteByte('\n') // also for a comment, so that errors have the right line number
	}
	defer func() { // a defect of the parser must not let a slice end the agent
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", errScrapeMalformed, r)
		}
	}()
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, err := parser.TextToMetricFamilies(&lines)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errScrapeMalformed, err)
	}
	return families, nil
}

// programSamples gives the series of a program the slice's labels, and drops their timestamps.
func (m *sliceMetrics) programSamples(text []byte) ([]sample, error) {
	families, err := parseMetrics(text)
	if err != nil {
		return nil, err
	}
	var out []sample
	for name, f := range families {
		seen := map[string]bool{}
		for _, x := range f.Metric {
			own, err := m.programLabels(x.Label)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			key := own.String()
			if seen[key] {
				return nil, fmt.Errorf("%w: %s%s appears twice", errScrapeMalformed, name, key)
			}
			seen[key] = true
			labels := m.with()
			for _, k := range slices.Sorted(maps.Keys(own)) {
				labels = append(labels, label(string(k), string(own[k])))
			}
			out = append(out, sample{
				family{programPrefix + name, "Served by the program of a slice.", dto.MetricType_UNTYPED},
				&dto.Metric{Label: labels, Untyped: &dto.Untyped{Value: new(x.GetUntyped().GetValue())}},
			})
		}
	}
	return out, nil
}

// programLabels puts "exported_" before the labels that the agent or Prometheus set, as Prometheus itself does.
func (m *sliceMetrics) programLabels(labels []*dto.LabelPair) (model.LabelSet, error) {
	if len(labels) > maxSeriesLabels {
		return nil, fmt.Errorf("%w: a series has more than %d labels", errScrapeLimit, maxSeriesLabels)
	}
	out := model.LabelSet{}
	for _, l := range labels {
		name := l.GetName()
		if name == "job" || name == "instance" || name == "role" || strings.HasPrefix(name, "__") ||
			slices.ContainsFunc(m.labels, func(ours *dto.LabelPair) bool { return ours.GetName() == name }) {
			name = "exported_" + name
		}
		if _, ok := out[model.LabelName(name)]; ok {
			return nil, fmt.Errorf("%w: label %s appears twice", errScrapeMalformed, name)
		}
		if l.GetValue() != "" { // Prometheus takes an empty label for an absent one
			out[model.LabelName(name)] = model.LabelValue(l.GetValue())
		}
	}
	return out, nil
}
