// Package heap tunes how much garbage a process accumulates between collections.
package heap

import (
	"context"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/runink/runink/internal/heap/pages"
)

// Floor lets the process accumulate the given number of extra bytes of garbage between collections, until release is
// called.
//
// The GC target is proportional to the live heap, which is tiny in servers and agents. Under load they would collect
// many times per second and spend a tenth of their time in the collector. Package debug cannot add a fixed amount to
// the target, and a GC percentage that suits a 10 MB heap would double a 1 GB heap. An allocation that is never
// written has the desired effect: it counts as live heap but uses no physical memory.
func Floor(bytes int) (release func()) {
	floor := make([]byte, bytes)
	return func() { runtime.KeepAlive(floor) }
}

// Postpone delays the next collection until the heap reaches about 30 MB. A short run would otherwise collect five
// times while growing to that size, and free little. It also asks for huge pages for new objects. Only the first call has an effect.
var Postpone = sync.OnceFunc(func() {
	// Turning the collector off waits for a cycle in progress. That cycle would count the run's first buffers as live, and
	// the percentage would then multiply them.
	usual := debug.SetGCPercent(-1)
	debug.SetGCPercent(800) // 32 MiB, of which StartOnHuge takes 4 without touching them
	pages.StartOnHuge()
	runtime.AddCleanup(new(*int), func(percent int) { debug.SetGCPercent(percent) }, usual)
})

// Floor sizes for the server and the agent. Measured under load, they grew a server by 20 MB and an agent by 13 MB.
const (
	Server = 16 << 20
	Agent  = 16 << 20
)

// Parameters of Ceiling, which applies when a server has a large live heap, such as while it restores a large
// backup.
const (
	minMemoryLimit = 256 << 20 // below this size the collector runs at its usual pace
	adjustInterval = time.Second
)

// Ceiling keeps a large heap from doubling between collections, until release is called. Above both allowance and
// minMemoryLimit, garbage is limited to a quarter of the live heap and stacks.
func Ceiling(allowance int64) (release func()) {
	if debug.SetMemoryLimit(-1) != math.MaxInt64 { // $GOMEMLIMIT takes precedence
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { adjustLimit(ctx, allowance) })
	return func() {
		cancel()
		wg.Wait()
	}
}

func adjustLimit(ctx context.Context, allowance int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		// The limit also covers the following memory, which a collection cannot free. A leader with thousands of
		// sessions has more stack than heap, and would collect continuously if the limit left no space for it.
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/metadata/other:bytes"},
		// The same goes for the gaps between many small live objects, such as those of a long queue of jobs.
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/metadata/mspan/inuse:bytes"},
	}
	tick := time.NewTicker(adjustInterval)
	defer tick.Stop()
	for {
		metrics.Read(samples)
		var live int64
		for _, s := range samples {
			live += int64(s.Value.Uint64())
		}
		debug.SetMemoryLimit(max(allowance, memoryLimit(live)))
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func memoryLimit(live int64) int64 { return max(minMemoryLimit, live/4*5+16<<20) }
