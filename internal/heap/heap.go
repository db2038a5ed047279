// Package heap sets how much garbage a process gathers before it collects.
package heap

import (
	"context"
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// Floor lets a process gather so many bytes of garbage more before it collects, until
// release is called. The collector's bound is a share of what lives, and of servers and agents
// next to nothing lives: under load they collected many times a second, for a tenth of their
// time. A bound that only grows by a number is not to be had of package debug (a GC percent
// that suits 10 MB would double 1 GB); an allocation that nobody writes to is one: it takes
// part in the sum, and no memory.
func Floor(bytes int) (release func()) {
	floor := make([]byte, bytes)
	return func() { runtime.KeepAlive(floor) }
}

// Postpone puts off the next collection until the heap has about 30 MB. A short run would collect five times while its heap
// grows to that, and find little. Only the first call counts.
var Postpone = sync.OnceFunc(func() {
	usual := debug.SetGCPercent(700)
	runtime.AddCleanup(new(*int), func(percent int) { debug.SetGCPercent(percent) }, usual)
})

// What server and agent may gather: measured under load, a server grew by 20 MB and an
// agent by 13 MB.
const (
	Server = 16 << 20
	Agent  = 16 << 20
)

// What a server may gather once much of it lives, as while it restores a large backup.
const (
	free  = 256 << 20 // up to here the collector has its usual pace
	every = 5 * time.Second
)

// Ceiling keeps a large heap from doubling before it is collected, until release is called: above free
// a quarter of what lives may be garbage.
func Ceiling() (release func()) {
	if debug.SetMemoryLimit(-1) != math.MaxInt64 { // $GOMEMLIMIT says it
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { follow(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

func follow(ctx context.Context) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		metrics.Read(live)
		debug.SetMemoryLimit(limit(int64(live[0].Value.Uint64())))
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func limit(live int64) int64 { return max(free, live/4*5+16<<20) }
