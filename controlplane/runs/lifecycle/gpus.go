package lifecycle

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/scheduler"
)

// typedFirst orders the slices of a pipeline's region, so that one that takes any GPU leaves another the type that it names.
// The slices of a job do not share nodes.
func typedFirst(spec *model.Spec, all []scheduler.Assignment) []scheduler.Assignment {
	if spec.Program != nil || !slices.ContainsFunc(spec.Slices, func(sl model.SliceSpec) bool { return sl.Needs.Named != "" }) {
		return all
	}
	names := func(as scheduler.Assignment) int { return len(spec.Slice(as.Slice).Needs.Named.Map()) } // gpu, and gpu/TYPE
	return slices.SortedStableFunc(slices.Values(all), func(a, b scheduler.Assignment) int { return cmp.Compare(names(b), names(a)) })
}

// takeGPUs chooses the GPUs of a slice among those that no other slice on the node has. It returns their numbers, and the
// slice's needs with the types of the GPUs for which it named none.
func takeGPUs(r model.Reader, node string, types []string, needs scheduler.Resources) (numbers []int32, resolved scheduler.Resources, err error) {
	untyped := needs.Named.Get(model.GPU)
	if untyped == 0 {
		return nil, needs, nil
	}
	taken := map[int32]bool{}
	err = model.Each(r, model.PlacedPrefix+node+"/", func(_ string, p model.Placed) error {
		for _, number := range p.GPUs {
			taken[number] = true
		}
		return nil
	})
	typed, counts := needs.Named.Map(), needs.Named.Map()
	for name, count := range typed {
		if strings.HasPrefix(name, model.GPU+"/") {
			untyped -= count
		}
	}
	for i, kind := range types {
		switch name := model.GPU + "/" + kind; {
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
