package agent

import (
	"context"
	"io/fs"
	"reflect"
	"slices"
	"time"
)

// gpusEvery is how soon a node notices the cards of a driver that was loaded late.
const gpusEvery = 10 * time.Second

// nodeGPUs is the result of the latest search that the node has taken over.
type nodeGPUs struct {
	all []gpu
	err error
}

// gpus returns the node's GPUs by their numbers.
func (a *Agent) gpus() []gpu {
	if found := a.foundGPUs.Load(); found != nil {
		return found.all
	}
	return nil
}

func (a *Agent) gpuErr() error {
	if found := a.foundGPUs.Load(); found != nil {
		return found.err
	}
	return nil
}

func (a *Agent) gpuKinds() (kinds []string) {
	for _, g := range a.gpus() {
		kinds = append(kinds, g.kind)
	}
	return kinds
}

// searchGPUs looks for GPUs. While a slice has one, none changes its number, because two slices could get the same card.
func (a *Agent) searchGPUs(machine fs.FS) {
	a.searchingGPUs.Lock()
	defer a.searchingGPUs.Unlock()
	var roots []string
	if a.cfg.Hooks { // A list gives jobs devices of the node, so it takes the same trust as a hook.
		roots = a.systemRoots()
	}
	found, err := findGPUs(a.cfg.Settings, roots, machine)
	a.mu.Lock()
	defer a.mu.Unlock()
	known, busy := a.gpus(), false
	for _, t := range a.attempts {
		busy = busy || t.hasGPUs && !t.ended()
	}
	grown := len(found) >= len(known) && slices.EqualFunc(known, found[:len(known)], func(a, b gpu) bool { return reflect.DeepEqual(a, b) })
	if err != nil || busy && !grown {
		found = known
	}
	a.foundGPUs.Store(&nodeGPUs{found, err})
}

func (a *Agent) watchGPUs(ctx context.Context, machine fs.FS) {
	for sleep(ctx, a.scaled(gpusEvery)) == nil {
		a.searchGPUs(machine)
	}
}
