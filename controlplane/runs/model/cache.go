package model

import (
	"encoding/json"
	"slices"
	"sync"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Cache keeps recently used table values in decoded form. Each value is read several times, by command handlers,
// watchers and the committer, and decoding is the most expensive part of using it. A lookup always returns the value
// that is in the given Reader, regardless of what is cached, so command handlers can use the cache too. It is safe
// for concurrent use.
//
// Returned values share their maps, slices and pointers with the cache. Callers may replace these fields but must
// never modify their contents.
type Cache struct {
	Specs   memo[Spec]
	states  memo[State]
	slices  memo[SliceState]
	nodes   memo[NodeState]
	streams memo[Stream]
}

// memo caches the decoded values of one type.
type memo[T any] struct {
	mu                sync.Mutex
	current, previous map[string]memoized[T] // by key
}

// memoized is a decoded value and the bytes that it was decoded from. The bytes are used to check whether the value
// is still current.
type memoized[T any] struct {
	data  []byte
	value *T
}

// maxMemo limits the size of a memo. When memo.current reaches this many entries, it becomes memo.previous, and the
// old memo.previous is discarded. This evicts the entries that were not used since the last such rotation.
const maxMemo = 1024

func (c *memo[T]) Get(r barn.Reader, key string) (*T, bool, error) {
	v, ok := r.Get(key)
	if !ok {
		return nil, false, nil
	}
	t, err := c.decode(key, v)
	return t, err == nil, err
}

// decode returns the decoded form of v, from the cache if possible.
func (c *memo[T]) decode(key string, v barn.Value) (*T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, ok := c.current[key]
	if !ok {
		m, ok = c.previous[key]
	}
	ok = ok && len(v.Data) > 0 && &m.data[0] == &v.Data[0]
	if !ok { // Barn values are immutable, so the same address means the same content
		m = memoized[T]{v.Data, new(T)}
		if err := json.Unmarshal(v.Data, m.value); err != nil {
			return nil, errs.E(errs.Corrupt, "read table", "%w", err).WithField(key)
		}
	}
	if c.current == nil || len(c.current) >= maxMemo {
		c.current, c.previous = map[string]memoized[T]{}, c.current
	}
	c.current[key] = m
	return m.value, nil
}

// Spec returns a run's spec, or a NotFound error. The caller must not modify the spec.
func (d *Cache) Spec(r barn.Reader, run string) (*Spec, error) {
	s, ok, err := d.Specs.Get(r, SpecPrefix+run)
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "read run", "run %q not found", run)
	}
	return s, err
}

// State returns a run's state. Regions and Outputs are copies that the caller may modify.
func (d *Cache) State(r barn.Reader, run string) (State, error) {
	s, ok, err := d.states.Get(r, StatePrefix+run)
	if !ok {
		return State{}, err
	}
	st := *s
	st.Regions, st.Outputs = slices.Clone(s.Regions), slices.Clone(s.Outputs)
	return st, nil
}

// Run is the cached equivalent of ReadRun.
func (d *Cache) Run(r barn.Reader, op, id string) (*Spec, State, error) {
	spec, ok, err := d.Specs.Get(r, SpecPrefix+id)
	if err != nil {
		return nil, State{}, err
	}
	if !ok {
		return nil, State{}, RunNotFound(op, id)
	}
	st, err := d.State(r, id)
	return spec, st, err
}

// Slice returns the state of one slice.
func (d *Cache) Slice(r barn.Reader, run, name string) (SliceState, bool, error) {
	s, ok, err := d.slices.Get(r, SliceKey(run, name))
	if !ok {
		return SliceState{}, false, err
	}
	return *s, true, nil
}

// AllSlices returns a run's slices, sorted by name.
func (d *Cache) AllSlices(r barn.Reader, run string) (out []NamedSlice, _ error) {
	prefix := SlicePrefix + run + "/"
	for key, v := range barn.Scan(r, prefix) {
		s, err := d.slices.decode(key, v)
		if err != nil {
			return out, err
		}
		out = append(out, NamedSlice{key[len(prefix):], *s})
	}
	return out, nil
}

// Node returns a node's state, or the zero value if it has none.
func (d *Cache) Node(r barn.Reader, name string) (NodeState, bool, error) {
	n, ok, err := d.nodes.Get(r, NodePrefix+name)
	if !ok {
		return NodeState{}, false, err
	}
	return *n, true, nil
}
