package hardware

import (
	"cmp"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// capabilityDevice, followed by a minor number, is a device file that grants access to a part of a card.
const capabilityDevice = "/dev/nvidia-caps/nvidia-cap"

// cardLayout is what nvidia-smi reports about the partitioning of a card.
type cardLayout struct {
	UUID      string        `json:"uuid"`
	MIG       bool          `json:"mig,omitempty"`
	Instances []migInstance `json:"instances,omitempty"`
}

// migInstance is a compute instance within a GPU instance.
type migInstance struct {
	Path    string `json:"path"`    // as in /proc, such as gi3/ci0
	Profile string `json:"profile"` // such as 1g.10gb
	UUID    string `json:"uuid"`
}

func (g gpu) isInstance() bool { return g.instance != "" }

// sharesMemory reports whether both GPUs are compute instances of one GPU instance, which has the second device file.
func (g gpu) sharesMemory(o gpu) bool {
	return g.isInstance() && o.isInstance() && g.devices[1] == o.devices[1]
}

// layouts returns the layouts of the NVIDIA cards, by PCI address.
func (g *GPUs) layouts() map[string]cardLayout {
	if all := g.migLayouts.Load(); all != nil {
		return *all
	}
	return nil
}

// UUIDs returns the UUIDs of the GPUs with the given numbers if any of them is a MIG instance, and nil otherwise.
func (g *GPUs) UUIDs(numbers []int32) (uuids []string) {
	all, hasInstance := g.list(), false
	for _, n := range numbers {
		if int(n) < len(all) {
			uuids = append(uuids, cmp.Or(all[n].instance, g.layouts()[all[n].address].UUID))
			hasInstance = hasInstance || all[n].isInstance()
		}
	}
	if !hasInstance {
		return nil
	}
	return uuids
}

// divideCards replaces each card that is in MIG mode with its instances. Such a card cannot run CUDA as a whole, even
// if it has no instances. A card for which the operator has listed several device files stays as it is.
func divideCards(machine fs.FS, cards []gpu, layouts map[string]cardLayout) (all []gpu, err error) {
	for _, card := range cards {
		parts := []gpu{card}
		if card.isNVIDIA() && len(card.devices) == 1 {
			if parts, err = divideCard(machine, card, layouts[card.address]); err != nil {
				return nil, fmt.Errorf("GPU %s: %w", card.address, err)
			}
		}
		all = append(all, parts...)
	}
	return all, nil
}

func divideCard(machine fs.FS, card gpu, layout cardLayout) (parts []gpu, err error) {
	dir := "proc/driver/nvidia/capabilities/gpu" + strings.TrimPrefix(card.devices[0], nvidiaDevice) + "/mig/"
	present, err := fs.Glob(machine, dir+"gi*/ci*")
	isGone := func(i migInstance) bool { return !slices.Contains(present, dir+i.Path) }
	switch {
	case err != nil:
		return nil, err
	case len(present) != len(layout.Instances) || slices.ContainsFunc(layout.Instances, isGone):
		return nil, fmt.Errorf("waiting for %s to describe the MIG instances", nvidiaSMI)
	case !layout.MIG:
		return []gpu{card}, nil
	}
	minor := regexp.MustCompile(`DeviceFileMinor: *(\d+)`)
	for _, instance := range layout.Instances {
		part := card
		part.kind, part.instance = card.kind+"_"+strings.ReplaceAll(instance.Profile, "+", "_"), instance.UUID
		if card.model != "" {
			part.model += strings.TrimPrefix(part.kind, card.kind)
		}
		if !plan.IsGPUType(part.kind) {
			return nil, fmt.Errorf("%q is not a valid GPU type", part.kind)
		}
		for _, name := range []string{path.Dir(instance.Path), instance.Path} {
			text, err := fs.ReadFile(machine, dir+name+"/access")
			m := minor.FindSubmatch(text)
			if m == nil {
				return nil, cmp.Or(err, fmt.Errorf("/%s%s/access does not name a device file", dir, name))
			}
			part.devices = append(slices.Clip(part.devices), capabilityDevice+string(m[1]))
		}
		parts = append(parts, part)
	}
	return parts, nil
}
