package barn

import (
	"cmp"
	"sort"
	"strings"
	"sync"
)

// The ring keeps the last events of a replica for watches.
//
// Why a ring and not a channel for each watcher: a slow watcher would block applying or
// need a queue of its own; here it reads at its own pace and learns, if it falls behind,
// that it did. Watchers cost nothing until they ask.
type ring struct {
	mu    sync.RWMutex
	evs   []Event // circular, len is the capacity
	first int     // of the oldest
	n     int
	bytes int    // of the values held
	floor Cursor // nothing at or below it is kept; a cursor below it is compacted
	top   Cursor // everything up to here was appended
	epoch uint64 // grows when a snapshot replaces the state

	sleepers map[*sleeper]struct{}

	most  int              // events
	apart map[string]*ring // by the prefixes of Registry.WatchedBriefly
}

// sleeper is a watcher that waits. Only an event with its prefix wakes it, because a server has many watchers, and most
// entries concern few of them.
type sleeper struct {
	prefix string
	wake   chan struct{}
	passed Cursor // set before wake is closed: no event up to here has the prefix
}

// ringEvents and ringBytes bound the ring; the second also bounds what it keeps alive.
const (
	ringEvents  = 64 << 10
	ringBytes   = 64 << 20
	briefEvents = 4 << 10
)

func newRing(applied uint64, brief ...string) *ring {
	at := Cursor{Index: applied, Seq: endOfEntry}
	if applied == 0 { // nothing ever happened, so nothing was missed
		at = Cursor{}
	}
	r := &ring{evs: make([]Event, 0, 1024), floor: at, top: at, sleepers: map[*sleeper]struct{}{}, most: ringEvents, apart: map[string]*ring{}}
	for _, prefix := range brief {
		r.apart[prefix] = newRing(applied)
		r.apart[prefix].most = briefEvents
	}
	return r
}

func (r *ring) of(prefix string) *ring { return cmp.Or(r.apart[prefix], r) }

func (r *ring) at(i int) *Event { return &r.evs[(r.first+i)%len(r.evs)] }

// append adds the events of entries up to index and wakes the watchers. It may change evs.
func (r *ring) append(evs []Event, index uint64) {
	for prefix, other := range r.apart {
		var its []Event
		rest := evs[:0]
		for _, e := range evs {
			if strings.HasPrefix(e.Key, prefix) {
				its = append(its, e)
			} else {
				rest = append(rest, e)
			}
		}
		other.append(its, index)
		evs = rest
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range evs {
		for r.n > 0 && (r.n == r.most || r.bytes+len(e.Value.Data) > ringBytes) {
			r.evict()
		}
		switch {
		case r.n < len(r.evs):
			*r.at(r.n) = e
		case r.first == 0: // not circular yet: grow
			r.evs = append(r.evs, e)
		default:
			r.unroll()
			r.evs = append(r.evs, e)
		}
		r.n++
		r.bytes += len(e.Value.Data)
	}
	for s := range r.sleepers {
		for i := range evs {
			if strings.HasPrefix(evs[i].Key, s.prefix) {
				r.wake(s)
				break
			}
		}
	}
	r.top = Cursor{Index: index, Seq: endOfEntry}
}

// sleep registers a watcher that has read up to pos. It returns nil if the ring has changed since.
func (r *ring) sleep(pos Cursor, prefix string, epoch uint64) *sleeper {
	r.mu.Lock()
	defer r.mu.Unlock()
	if epoch != r.epoch || pos.Before(r.top) {
		return nil
	}
	s := &sleeper{prefix: prefix, wake: make(chan struct{})}
	r.sleepers[s] = struct{}{}
	return s
}

// wake ends a sleep. The caller locks.
func (r *ring) wake(s *sleeper) {
	s.passed = r.top
	close(s.wake)
	delete(r.sleepers, s)
}

// leave ends a sleep unless it has ended, and returns how far the sleeper has missed nothing.
func (r *ring) leave(s *sleeper) Cursor {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, asleep := r.sleepers[s]; asleep {
		r.wake(s)
	}
	return s.passed
}

// unroll makes the oldest event the first of a slice that may grow.
func (r *ring) unroll() {
	evs := make([]Event, 0, min(2*len(r.evs), r.most))
	for i := range r.n {
		evs = append(evs, *r.at(i))
	}
	r.evs, r.first = evs, 0
}

func (r *ring) evict() {
	e := r.at(0)
	r.floor = e.Cursor
	r.bytes -= len(e.Value.Data)
	*e = Event{}
	r.first = (r.first + 1) % len(r.evs)
	r.n--
}

// reset forgets everything: a snapshot replaced the state as of index. Every watch made
// before is compacted, even one whose cursor looks newer: its events never happened here.
func (r *ring) reset(index uint64) {
	for _, other := range r.apart {
		other.reset(index)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for s := range r.sleepers {
		r.wake(s)
	}
	at := Cursor{Index: index, Seq: endOfEntry}
	r.evs, r.first, r.n, r.bytes = r.evs[:0:0], 0, 0, 0
	r.floor, r.top = at, at
	r.epoch++
}

func (r *ring) accepts(c Cursor) (epoch uint64, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.epoch, !c.Before(r.floor)
}

// oldest is the position before everything that is kept.
func (r *ring) oldest() (Cursor, uint64) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.floor, r.epoch
}

// after returns up to limit events of prefix behind pos, and the position reached.
// ok is false if pos is compacted.
func (r *ring) after(pos Cursor, prefix string, epoch uint64, limit int) (evs []Event, next Cursor, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if epoch != r.epoch || pos.Before(r.floor) {
		return nil, pos, false
	}
	i := sort.Search(r.n, func(i int) bool { return pos.Before(r.at(i).Cursor) })
	for ; i < r.n; i++ {
		e := r.at(i)
		if !strings.HasPrefix(e.Key, prefix) {
			continue
		}
		if evs == nil {
			evs = make([]Event, 0, min(limit, r.n-i, 128))
		}
		evs = append(evs, *e)
		if len(evs) == limit {
			return evs, e.Cursor, true
		}
	}
	next = r.top
	if next.Before(pos) { // the cursor came from a replica that is ahead of this one
		next = pos
	}
	return evs, next, true
}
