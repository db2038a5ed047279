package telemetry

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/keeper"
)

// Metrics collects the metrics of a node and its slices. Set the exported fields before the first call, and do not
// change them afterwards.
type Metrics struct {
	Node   Node
	Dir    string // the agent's state directory
	Keeper Keeper
	Logs   *Logs
	Log    *slog.Logger
	// Status returns the latest status of an attempt, or nil.
	Status func(id string) *apiv1.SliceStatus
	// DialServer connects to this node's server process. It is nil on a worker.
	DialServer func() (*grpc.ClientConn, error)
	// Certificates returns the expiry times of the node's certificates, by name. Optional.
	Certificates func() (map[string]time.Time, error)
	// GPUs returns the gauges of the node's GPUs. Optional.
	GPUs func() []*apiv1.Gauge

	series seriesStore
}

// collector queries the keeper on every scrape, so metrics are always current and nothing is counted twice.
type collector struct {
	ms    *Metrics
	descs map[string]*prometheus.Desc
}

func newCollector(ms *Metrics) *collector {
	// The epoch label is needed because two attempts of a slice can be listed at once: an attempt whose exit is not
	// acknowledged yet, and its replacement.
	labels := []string{"herd", "run", "slice", "epoch"}
	d := func(name, help string, l ...string) *prometheus.Desc {
		return prometheus.NewDesc("runink_"+name, help, l, prometheus.Labels{"node": ms.Node.Name()})
	}
	return &collector{ms: ms, descs: map[string]*prometheus.Desc{
		"up":       d("keeper_up", "1 if the keeper is responding."),
		"slices":   d("slices", "Slices held by the keeper, by state.", "state"),
		"cpu":      d("slice_cpu_seconds_total", "CPU time used by a slice.", labels...),
		"memory":   d("slice_memory_bytes", "Memory in use by a slice.", labels...),
		"peak":     d("slice_memory_peak_bytes", "Peak memory usage of a slice.", labels...),
		"rows":     d("slice_rows_total", "Rows processed by a block of a slice.", append(slices.Clone(labels), "block", "direction")...),
		"rejected": d("slice_rows_rejected_total", "Rows rejected by a block, by kind.", append(slices.Clone(labels), "block", "kind")...),
		"deadline": d("deadline_seconds", "Seconds until the keeper's deadline."),
		"process":  d("process_memory_bytes", "Proportional set size of the node's own processes: pid1, netd, server, agent, keeper.", "process"),
	}}
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), c.ms.Node.Scaled(2*time.Second))
	defer cancel()
	send := func(name string, t prometheus.ValueType, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(c.descs[name], t, v, labels...)
	}
	memoryByRole, err := processMemory("/proc", "/proc/self/exe")
	if err != nil {
		ch <- prometheus.NewInvalidMetric(c.descs["process"], err)
	}
	for name, n := range memoryByRole {
		send("process", prometheus.GaugeValue, float64(n), name)
	}
	caps, err := c.ms.Keeper.Capabilities(ctx)
	if err != nil {
		send("up", prometheus.GaugeValue, 0)
		return
	}
	all, err := c.ms.Keeper.List(ctx)
	if err != nil {
		send("up", prometheus.GaugeValue, 0)
		return
	}
	send("up", prometheus.GaugeValue, 1)
	if caps.Deadline > 0 {
		send("deadline", prometheus.GaugeValue, (caps.Deadline - keeper.Boottime()).Seconds())
	}
	states := map[keeper.State]int{keeper.StateRunning: 0, keeper.StateExited: 0}
	for _, s := range all {
		states[s.State]++
		sliceLabels := []string{s.Herd, s.Run, s.Slice, strconv.FormatUint(s.Epoch, 10)}
		send("cpu", prometheus.CounterValue, s.Usage.CPU.Seconds(), sliceLabels...)
		send("memory", prometheus.GaugeValue, float64(s.Usage.Memory), sliceLabels...)
		send("peak", prometheus.GaugeValue, float64(s.Usage.MemoryPeak), sliceLabels...)
		c.rows(s.ID, sliceLabels, send)
	}
	for state, n := range states {
		send("slices", prometheus.GaugeValue, float64(n), string(state))
	}
}

func (c *collector) rows(id string, labels []string, send func(string, prometheus.ValueType, float64, ...string)) {
	st := c.ms.Status(id)
	labelsWith := func(more ...string) []string { return slices.Concat(labels, more) }
	for block, n := range st.GetCounts() {
		send("rows", prometheus.CounterValue, float64(n.In), labelsWith(block, "in")...)
		send("rows", prometheus.CounterValue, float64(n.Out), labelsWith(block, "out")...)
		for kind, r := range n.Rejected {
			send("rejected", prometheus.CounterValue, float64(r), labelsWith(block, kind)...)
		}
	}
}
