package runs

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/controlplane/scheduler"
)

const (
	// GPU is the resource that counts a node's GPUs. Those of one type are also counted as gpu/TYPE.
	GPU = "gpu"
	// LabelResource begins the labels by which operators give a node further resources, as in resource/fpga=2.
	LabelResource = "resource/"
)

// Offers returns all that the node has for slices: its capacity, its GPUs and the resources of its labels.
func (n *NodeState) Offers() scheduler.Resources {
	var counts map[string]int64
	add := func(name string, count int64) {
		if counts == nil {
			counts = map[string]int64{}
		}
		counts[name] += count
	}
	for _, kind := range n.GPUs {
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

// ResourceLabel reads a label that gives a node a resource. Names that Runink counts by itself are not such labels.
func ResourceLabel(label, value string) (name string, count int64, ok bool) {
	name, ok = strings.CutPrefix(label, LabelResource)
	if kind, _, _ := strings.Cut(name, "/"); !ok || slices.Contains([]string{"", "cpu", "memory", "disk", GPU, "licence"}, kind) {
		return "", 0, false
	}
	count, err := strconv.ParseInt(value, 10, 32)
	return name, count, err == nil && count >= 0
}

// takeGPUs chooses the GPUs of a slice among those that no other slice on the node has. It returns their numbers, and the
// slice's needs with the types of the GPUs for which it named none.
func takeGPUs(r Reader, node string, types []string, needs scheduler.Resources) (numbers []int32, resolved scheduler.Resources, err error) {
	untyped := needs.Named.Get(GPU)
	if untyped == 0 {
		return nil, needs, nil
	}
	taken := map[int32]bool{}
	err = each(r, placedPrefix+node+"/", func(_ string, p Placed) error {
		for _, number := range p.GPUs {
			taken[number] = true
		}
		return nil
	})
	typed, counts := needs.Named.Map(), needs.Named.Map()
	for name, count := range typed {
		if strings.HasPrefix(name, GPU+"/") {
			untyped -= count
		}
	}
	for i, kind := range types {
		switch name := GPU + "/" + kind; {
		case taken[int32(i)]:
			continue
		case typed[name] > 0:
			typed[name]--
		case untyped > 0:
			untyped--
			counts[name]++
		default:
			continue
		}
		numbers = append(numbers, int32(i))
	}
	needs.Named = scheduler.NamedOf(counts)
	return numbers, needs, err
}
