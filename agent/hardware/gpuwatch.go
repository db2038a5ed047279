package hardware

import (
	"errors"
	"io/fs"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/slicesx"
)

// nodeGPUs holds the GPU list in use and the error from the latest scan.
type nodeGPUs struct {
	all   []gpu
	cards []gpu // the cards that the latest scan found, before they were divided into MIG instances
	err   error
}

// GPUs tracks the node's GPUs and their numbers. Set the exported fields before the first call. The methods are safe
// for concurrent use. The list is empty until the first Scan.
type GPUs struct {
	Machine  fs.FS  // the host's file system
	Settings string // directory that holds the host's GPU list and libraries
	// TrustSystems allows a system to supply the GPU list. That list gives jobs access to the node's devices, so it
	// requires the same trust as a hook.
	TrustSystems bool
	// SystemRoots returns the mount points of the mounted systems, newest first.
	SystemRoots func() []string
	// ExtensionRoots returns the mount points of the mounted extensions.
	ExtensionRoots func() []string
	// WithUsage calls f with busy set to true if any slice holds a GPU. No slice may be added until f returns.
	WithUsage func(f func(busy bool))

	scanMu     sync.Mutex
	latestScan atomic.Pointer[nodeGPUs]
	migLayouts atomic.Pointer[map[string]cardLayout] // set by the GPUMonitor
}

// AllDevices returns the device files that belong to individual GPUs.
func (g *GPUs) AllDevices() (devices []string) {
	for _, gpu := range g.list() {
		devices = append(devices, gpu.devices...)
	}
	return devices
}

// list returns the node's GPUs, indexed by number.
func (g *GPUs) list() []gpu {
	if found := g.latestScan.Load(); found != nil {
		return found.all
	}
	return nil
}

// cards returns the PCI cards behind the node's GPUs.
func (g *GPUs) cards() []gpu {
	if found := g.latestScan.Load(); found != nil {
		return slicesx.Without(found.cards, func(card gpu) bool { return card.address == "" })
	}
	return nil
}

// Err returns the error from the latest scan.
func (g *GPUs) Err() error {
	if found := g.latestScan.Load(); found != nil {
		return found.err
	}
	return nil
}

// Kinds returns the type of each GPU, indexed by number.
func (g *GPUs) Kinds() (kinds []string) {
	for _, card := range g.list() {
		kinds = append(kinds, card.kind)
	}
	return kinds
}

// Models returns the exact model of each GPU, indexed by number. It returns nil if none is known.
func (g *GPUs) Models() (models []string) {
	for _, card := range g.list() {
		models = append(models, card.model)
	}
	if strings.Join(models, "") == "" {
		return nil
	}
	return models
}

// withNumbers returns the GPUs with the given numbers. Unknown numbers are skipped.
func (g *GPUs) withNumbers(numbers []int32) (cards []gpu) {
	all := g.list()
	for _, n := range numbers {
		if int(n) < len(all) {
			cards = append(cards, all[n])
		}
	}
	return cards
}

// KindsOf returns the types of the GPUs with the given numbers.
func (g *GPUs) KindsOf(numbers []int32) (kinds []string) {
	for _, card := range g.withNumbers(numbers) {
		kinds = append(kinds, card.kind)
	}
	return kinds
}

// NUMANodes returns the NUMA nodes of the GPUs with the given numbers.
func (g *GPUs) NUMANodes(numbers []int32) (nodes []int32) {
	for _, card := range g.withNumbers(numbers) {
		nodes = append(nodes, card.numaNode)
	}
	return nodes
}

// Scan refreshes the GPU list. While any slice holds a GPU, the list may only be appended to, because renumbering
// could give two slices the same card.
func (g *GPUs) Scan() {
	g.scanMu.Lock()
	defer g.scanMu.Unlock()
	var roots []string
	if g.TrustSystems {
		roots = g.SystemRoots()
	}
	var found []gpu
	cards, err := findGPUs(g.Settings, roots, g.Machine)
	if err == nil {
		found, err = divideCards(g.Machine, cards, g.layouts())
	}
	g.WithUsage(func(busy bool) {
		known := g.list()
		onlyAppended := len(found) >= len(known) && slices.EqualFunc(known, found[:len(known)], func(a, b gpu) bool { return reflect.DeepEqual(a, b) })
		if err == nil && busy && !onlyAppended && slices.ContainsFunc(slices.Concat(known, found), gpu.isInstance) {
			err = errors.New("the MIG instances have changed; waiting for the work on this node's GPUs to end")
		}
		if err != nil || busy && !onlyAppended {
			found = known
		}
		g.latestScan.Store(&nodeGPUs{found, cards, err})
	})
}
