package model

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/mapsx"
)

const (
	// GPU is the resource that counts a node's GPUs. GPUs of each type are also counted as gpu/TYPE.
	GPU = "gpu"
	// LabelResource is the prefix of labels with which operators add custom resources to a node, as in
	// resource/fpga=2.
	LabelResource = "resource/"
)

// Allocatable returns all resources that the node provides to slices: its capacity, its GPUs and the custom resources
// from its labels.
func (n *NodeState) Allocatable() scheduler.Resources {
	var counts map[string]int64
	add := func(name string, count int64) {
		mapsx.Init(&counts)
		counts[name] += count
	}
	for _, kind := range n.GPUTypes() {
		add(GPU, 1)
		add(GPU+"/"+kind, 1)
	}
	for label, value := range n.Labels {
		if name, count, ok := ResourceLabel(label, value); ok {
			add(name, count)
		}
	}
	return n.Capacity.Plus(scheduler.Resources{Named: scheduler.NamedOf(counts)})
}

// ResourceLabel parses a label that adds a custom resource to a node. ok is false for other labels and for the names
// of built-in resources.
func ResourceLabel(label, value string) (name string, count int64, ok bool) {
	name, ok = strings.CutPrefix(label, LabelResource)
	if kind, _, _ := strings.Cut(name, "/"); !ok || slices.Contains([]string{"", "cpu", "memory", "disk", GPU, "licence"}, kind) {
		return "", 0, false
	}
	count, err := strconv.ParseInt(value, 10, 32)
	return name, count, err == nil && count >= 0
}
