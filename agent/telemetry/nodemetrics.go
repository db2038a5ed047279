package telemetry

import (
	"context"
	"maps"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/runink/runink/agent/statedisk"
	apiv1 "github.com/runink/runink/api/runink/v1"
)

// nodeCollector collects metrics for the state disk, certificates, log forwarding and the node's server on every
// scrape. If a source cannot be read, it is logged and skipped, because the remaining metrics matter most during a
// failure.
type nodeCollector struct{ ms *Metrics }

// Describe implements prometheus.Collector. It sends no descriptors, because the server defines its own metrics.
func (nodeCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c nodeCollector) Collect(ch chan<- prometheus.Metric) {
	s := nodeScrape{c.ms, ch}
	s.disk()
	s.certificates()
	s.logs()
	s.server()
	if c.ms.GPUs != nil {
		s.gauges(c.ms.GPUs())
	}
	for herd, n := range c.ms.series.drops() {
		s.send(prometheus.CounterValue, "slice_metrics_dropped_total", "Number of times that a slice's metrics were dropped because its herd reached the series limit.",
			float64(n), prometheus.Labels{"herd": herd})
	}
}

type nodeScrape struct {
	ms *Metrics
	ch chan<- prometheus.Metric
}

func (s nodeScrape) send(kind prometheus.ValueType, name, help string, value float64, labels prometheus.Labels) {
	all := prometheus.Labels{"node": s.ms.Node.Name()}
	maps.Copy(all, labels)
	m, err := prometheus.NewConstMetric(prometheus.NewDesc("runink_"+name, help, nil, all), kind, value)
	if err != nil {
		s.logFailure(name, err)
		return
	}
	s.ch <- m
}

func (s nodeScrape) logFailure(source string, err error) {
	s.ms.Log.Warn("failed to collect some metrics", "of", source, "err", err)
}

func (s nodeScrape) disk() {
	disk, err := statedisk.Stat(s.ms.Dir)
	if err != nil {
		s.logFailure("the state disk", err)
		return
	}
	s.send(prometheus.GaugeValue, "disk_size_bytes", "Size of the state disk's file system.", float64(disk.Size), nil)
	s.send(prometheus.GaugeValue, "disk_free_bytes", "Free space on the state disk.", float64(disk.Free), nil)
}

func (s nodeScrape) certificates() {
	if s.ms.Certificates == nil {
		return
	}
	all, err := s.ms.Certificates()
	if err != nil {
		s.logFailure("certificates", err)
	}
	for name, expires := range all {
		s.expiry(name, expires)
	}
}

func (s nodeScrape) expiry(name string, expires time.Time) {
	s.send(prometheus.GaugeValue, "certificate_expiry_timestamp_seconds", "Expiry time of a certificate that the node depends on.",
		float64(expires.Unix()), prometheus.Labels{"certificate": name})
}

func (s nodeScrape) logs() {
	n := s.ms.Logs.forwarder.stats()
	s.send(prometheus.GaugeValue, "log_forward_backlog_bytes", "Bytes of logs that the receiver has not acknowledged yet.", float64(n.backlog), nil)
	s.send(prometheus.CounterValue, "log_forward_sent_bytes_total", "Bytes of logs that the receiver has acknowledged.", float64(n.sent), nil)
	s.send(prometheus.CounterValue, "log_forward_lost_bytes_total", "Bytes of logs that were removed before the receiver acknowledged them.", float64(n.lost), nil)
	s.send(prometheus.CounterValue, "log_forward_errors_total", "Failed attempts to send logs.", float64(n.errors), nil)
}

func (s nodeScrape) server() {
	if s.ms.DialServer == nil {
		return
	}
	up := 1.0
	resp, err := s.queryServer()
	if err != nil {
		s.logFailure("the server", err)
		up = 0
	}
	s.send(prometheus.GaugeValue, "server_up", "1 if the control node's server is responding.", up, nil)
	if expires := resp.GetAddressExpires(); expires != nil {
		s.expiry("address", expires.AsTime())
	}
	s.gauges(resp.GetGauges())
}

func (s nodeScrape) gauges(all []*apiv1.Gauge) {
	for _, g := range all {
		s.send(prometheus.GaugeValue, g.Name, g.Help, g.Value, g.Labels)
	}
}

// queryServer reads the server's gauges. It connects on every scrape, because a persistent connection would outlive
// the node's certificate.
func (s nodeScrape) queryServer() (*apiv1.ReadGaugesResponse, error) {
	conn, err := s.ms.DialServer()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), s.ms.Node.Scaled(2*time.Second))
	defer cancel()
	return apiv1.NewGaugeServiceClient(conn).Read(ctx, &apiv1.ReadGaugesRequest{})
}

// Handler returns the handler that serves the metrics in the Prometheus format.
func (ms *Metrics) Handler() (http.Handler, error) {
	reg := prometheus.NewRegistry()
	for _, c := range []prometheus.Collector{newCollector(ms), nodeCollector{ms}, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	// The slices' series bypass the Prometheus registry, in which one bad series would fail the whole scrape. They
	// do not need the registry's checks, because they were validated when they were stored.
	all := prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		nodeFamilies, err := reg.Gather()
		return append(nodeFamilies, ms.series.gather()...), err
	})
	return promhttp.HandlerFor(all, promhttp.HandlerOpts{ErrorHandling: promhttp.HTTPErrorOnError}), nil
}
