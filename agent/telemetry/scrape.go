package telemetry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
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

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
)

// The agent scrapes slices' programs on its own schedule and serves the cached results, so a slow program never
// delays a scrape of the node. Each metric name gets programPrefix, and its type is dropped, as in Prometheus
// federation. The type must be dropped because two programs may use the same name with different types, and a scrape
// that contained both types would be invalid.
const (
	programPrefix = "runink_program_"

	firstScrapeDelay = time.Second // these three are multiplied by TimeScale
	scrapeInterval   = 10 * time.Second
	scrapeTimeout    = 5 * time.Second

	maxScrapeBytes  = 1 << 20
	maxScrapeSeries = 2000
	maxSeriesBytes  = 1024 // name and labels
	maxSeriesLabels = 16
)

// Reasons for a failed scrape. The error strings are used as values of the "reason" label.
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

// StartScraping scrapes the slice's program until stopScraping or scrapeLast is called. After a failed scrape, the
// last good samples are kept.
func (m *SliceMetrics) StartScraping(ctx context.Context, endpoint plan.Metrics, dial dialFunc) {
	failed := family{"runink_slice_scrape_failed", "1 if the last scrape of a slice's program failed, with the reason.", dto.MetricType_GAUGE}
	lastLoggedReason := ""
	scrape := func(ctx context.Context) {
		text, err := fetchMetrics(ctx, endpoint, dial, m.metrics.Node.Scaled(scrapeTimeout))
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
			state.Label, state.Gauge.Value = m.labelsWith(label("reason", reason)), new(1.0)
			if reason != lastLoggedReason {
				m.t.Log().Warn("failed to scrape the slice's program", "err", fmt.Sprintf("%.300s", err))
				lastLoggedReason = reason
			}
		}
		m.put(fromScraper, []sample{{failed, state}})
	}
	loopCtx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for delay := firstScrapeDelay; retry.Sleep(loopCtx, m.metrics.Node.Scaled(delay)) == nil; delay = scrapeInterval {
			scrape(loopCtx)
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

// fetchMetrics makes a single request. It does not follow redirects or use a proxy.
func fetchMetrics(ctx context.Context, endpoint plan.Metrics, dial dialFunc, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	u := url.URL{Scheme: "http", Host: "127.0.0.1:" + strconv.Itoa(endpoint.Port), Path: endpoint.Path}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "text/plain;version=0.0.4")
	transport := &http.Transport{
		// Use ctx, because the transport's own dial context outlives the request.
		DialContext:       func(_ context.Context, network, address string) (net.Conn, error) { return dial(ctx, network, address) },
		DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: 16 << 10,
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%w: %s returned %d", errScrapeStatus, endpoint.Path, resp.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxScrapeBytes+1))
	if len(text) > maxScrapeBytes {
		return nil, fmt.Errorf("%w: the response exceeds %d bytes", errScrapeLimit, maxScrapeBytes)
	}
	return text, err
}

// parseMetrics parses the Prometheus text format, treating each line as an untyped series.
func parseMetrics(text []byte) (_ map[string]*dto.MetricFamily, err error) {
	// Check the limits before parsing, because a parsed series takes many times more memory than its line.
	var lines bytes.Buffer
	series := 0
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			if series++; series > maxScrapeSeries || len(line) > maxSeriesBytes {
				return nil, fmt.Errorf("%w: at most %d series of %d bytes each are allowed", errScrapeLimit, maxScrapeSeries, maxSeriesBytes)
			}
			lines.Write(line)
		}
		lines.WriteByte('\n') // even for a comment, so that errors have the right line number
	}
	defer func() { // a parser bug must not let a slice crash the agent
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

// programSamples parses a program's metrics, adds the slice's labels, and drops the timestamps.
func (m *SliceMetrics) programSamples(text []byte) ([]sample, error) {
	families, err := parseMetrics(text)
	if err != nil {
		return nil, err
	}
	var out []sample
	for name, f := range families {
		seen := map[string]bool{}
		for _, x := range f.Metric {
			programLabels, err := m.programLabels(x.Label)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			key := programLabels.String()
			if seen[key] {
				return nil, fmt.Errorf("%w: %s%s appears twice", errScrapeMalformed, name, key)
			}
			seen[key] = true
			labels := m.labelsWith()
			for k, value := range mapsx.Sorted(programLabels) {
				labels = append(labels, label(string(k), string(value)))
			}
			out = append(out, sample{
				family{programPrefix + name, "Exported by a slice's program.", dto.MetricType_UNTYPED},
				&dto.Metric{Label: labels, Untyped: &dto.Untyped{Value: new(x.GetUntyped().GetValue())}},
			})
		}
	}
	return out, nil
}

// programLabels returns a program's labels. If a label collides with a label that the agent or Prometheus sets, it
// gets the prefix "exported_", as in Prometheus.
func (m *SliceMetrics) programLabels(labels []*dto.LabelPair) (model.LabelSet, error) {
	if len(labels) > maxSeriesLabels {
		return nil, fmt.Errorf("%w: a series has more than %d labels", errScrapeLimit, maxSeriesLabels)
	}
	out := model.LabelSet{}
	for _, l := range labels {
		name := l.GetName()
		if name == "job" || name == "instance" || name == "role" || strings.HasPrefix(name, "__") ||
			slices.ContainsFunc(m.labels, func(agentLabel *dto.LabelPair) bool { return agentLabel.GetName() == name }) {
			name = "exported_" + name
		}
		if _, ok := out[model.LabelName(name)]; ok {
			return nil, fmt.Errorf("%w: label %s appears twice", errScrapeMalformed, name)
		}
		if l.GetValue() != "" { // Prometheus treats an empty label as absent
			out[model.LabelName(name)] = model.LabelValue(l.GetValue())
		}
	}
	return out, nil
}
