package machines

import (
	"maps"
	"sync"
	"time"
)

// maxRecent is enough for all machines of a cluster at once.
const maxRecent = 1 << 15

// recent holds values in memory until they expire. Safe for concurrent use.
type recent[T any] struct {
	mu    sync.Mutex
	by    map[string]expiring[T]
	swept time.Time
}

type expiring[T any] struct {
	value T
	end   time.Time
}

// put drops the value if there is no room.
func (r *recent[T]) put(key string, value T, now time.Time, life time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.by == nil {
		r.by = map[string]expiring[T]{}
	}
	if now.Sub(r.swept) > time.Second {
		r.swept = now
		maps.DeleteFunc(r.by, func(_ string, e expiring[T]) bool { return now.After(e.end) })
	}
	if len(r.by) < maxRecent {
		r.by[key] = expiring[T]{value, now.Add(life)}
	}
}

func (r *recent[T]) get(key string, now time.Time) (T, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.by[key]
	return e.value, now.Before(e.end)
}

// take is get, and removes the value.
func (r *recent[T]) take(key string, now time.Time) (T, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.by[key]
	delete(r.by, key)
	return e.value, now.Before(e.end)
}
