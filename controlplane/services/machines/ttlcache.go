package machines

import (
	"maps"
	"sync"
	"time"

	"github.com/runink/runink/internal/mapsx"
)

// maxCacheEntries is large enough for every machine in a cluster to have an entry at the same time.
const maxCacheEntries = 1 << 15

// ttlCache holds values in memory until they expire. It is safe for concurrent use.
type ttlCache[T any] struct {
	mu        sync.Mutex
	entries   map[string]cacheEntry[T]
	lastSweep time.Time
}

type cacheEntry[T any] struct {
	value   T
	expires time.Time
}

// put stores a value, or drops it if the cache is full.
func (r *ttlCache[T]) put(key string, value T, now time.Time, ttl time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	mapsx.Init(&r.entries)
	if now.Sub(r.lastSweep) > time.Second {
		r.lastSweep = now
		maps.DeleteFunc(r.entries, func(_ string, e cacheEntry[T]) bool { return now.After(e.expires) })
	}
	if len(r.entries) < maxCacheEntries {
		r.entries[key] = cacheEntry[T]{value, now.Add(ttl)}
	}
}

func (r *ttlCache[T]) get(key string, now time.Time) (T, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[key]
	return e.value, now.Before(e.expires)
}

// take is like get, but also removes the value.
func (r *ttlCache[T]) take(key string, now time.Time) (T, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.entries[key]
	delete(r.entries, key)
	return e.value, now.Before(e.expires)
}

func (r *ttlCache[T]) values(now time.Time) (all []T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.entries {
		if now.Before(e.expires) {
			all = append(all, e.value)
		}
	}
	return all
}
