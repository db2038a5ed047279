package hardware

import (
	"maps"
	"math"
	"slices"
	"strconv"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/slice/keeper"
)

// gpuUse accumulates the samples of one GPU while one attempt holds it.
type gpuUse struct {
	Utilization float64 `json:"utilization"` // sum of the ratios
	Samples     int     `json:"samples"`     // number of ratios
	Peak        float64 `json:"peak"`        // highest ratio
	PeakMemory  int64   `json:"peak_memory"`
}

// account adds the latest sample to the attempts that held their GPUs both before and after it was taken. For any
// other attempt, the sample may show a different job. The caller must hold m.mu.
func (m *GPUMonitor) account(before, after map[string][]int32) {
	all := m.GPUs.list()
	for id := range m.state.Usage {
		if _, ok := after[id]; !ok {
			delete(m.state.Usage, id)
		}
	}
	for id, numbers := range after {
		var counted []gpu
		for _, n := range numbers {
			if int(n) >= len(all) || !slices.Contains(before[id], n) {
				continue
			}
			r, use := m.latest.readings[all[n].id()], m.state.Usage[id][n]
			if ratio, ok := r[utilization]; ok {
				use.Utilization += ratio
				use.Samples++
				use.Peak = max(use.Peak, ratio)
			}
			if !slices.ContainsFunc(counted, all[n].sharesMemory) {
				use.PeakMemory = max(use.PeakMemory, int64(r[memoryUsed]))
				counted = append(counted, all[n])
			}
			if use == (gpuUse{}) {
				continue
			}
			mapsx.Inner(m.state.Usage, id)[n] = use
		}
	}
}

// Usage returns the use of an attempt's GPUs, or nil if they have not been sampled.
func (m *GPUMonitor) Usage(id string) *apiv1.GPUUsage {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.state.Usage[id]) == 0 {
		return nil
	}
	sum := &apiv1.GPUUsage{}
	for _, use := range m.state.Usage[id] {
		sum.PeakMemory += use.PeakMemory
		if use.Samples > 0 {
			sum.Utilization += int64(math.Round(100 * use.Utilization / float64(use.Samples)))
			sum.PeakUtilization += int64(math.Round(100 * use.Peak))
			sum.Measured++
		}
	}
	return sum
}

// Gauges returns the metrics of the latest sample.
func (m *GPUMonitor) Gauges() (gauges []*apiv1.Gauge) {
	m.mu.Lock()
	latest := m.latest.readings
	m.mu.Unlock()
	add := func(id string, q quantity, help string, labels map[string]string) {
		if value, ok := latest[id][q]; ok {
			gauges = append(gauges, &apiv1.Gauge{Name: string(q), Help: help, Value: value, Labels: labels})
		}
	}
	all, cards := m.GPUs.list(), map[string]bool{}
	for n, g := range all {
		labels := map[string]string{"gpu": strconv.Itoa(n), "type": g.kind, "pci": g.address}
		add(g.id(), utilization, "Fraction of the time in which a GPU was busy.", labels)
		add(g.id(), memoryUsed, "Memory in use on a GPU.", labels)
		add(g.id(), memorySize, "Size of a GPU's memory.", labels)
		cards[g.address] = true
	}
	for _, address := range slices.Sorted(maps.Keys(cards)) { // once per card, however many instances it has
		labels := map[string]string{"pci": address}
		add(address, temperature, "Temperature of a card.", labels)
		add(address, power, "Power that a card draws.", labels)
		add(address, uncorrected, "Uncorrected ECC errors of a card since its last reset.", labels)
	}
	for id, numbers := range m.Holders() {
		run, slice, epoch, err := keeper.ParseKey(id)
		if err != nil {
			m.Log.Warn("failed to collect some metrics", "of", id, "err", err)
			continue
		}
		for _, n := range numbers {
			gauges = append(gauges, &apiv1.Gauge{Name: "gpu_assigned", Help: "1 for each GPU that a slice holds.", Value: 1, Labels: map[string]string{
				"gpu": strconv.Itoa(int(n)), "run": run, "slice": slice, "epoch": strconv.FormatUint(epoch, 10),
			}})
		}
	}
	return gauges
}
