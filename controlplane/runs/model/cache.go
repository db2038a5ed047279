package model

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Cache keeps table values decoded while they are looked at: each is read several times, by
// the handlers of the commands about a run, by who watches it and by who commits it, and to
// decode it cost more than all else that is done with it. What it returns is what stands in the
// table, whatever it kept: handlers use it, too. Safe for concurrent use.
//
// What is returned shares its maps, lists and pointers with what is kept: a caller replaces them
// and never changes what they hold.
type Cache struct {
	Specs   memo[Spec]
	states  memo[State]
	slices  memo[SliceState]
	nodes   memo[NodeState]
	streams memo[Stream]
}

// memo keeps the values of one type.
type memo[T any] struct {
	mu        sync.Mutex
	new, last map[string]memoized[T] // by key
}

// memoized is a value and the bytes it was decoded from, which tell whether it is still that.
type memoized[T any] struct {
	data  []byte
	value *T
}

// maxMemo bounds a memo: when so many are new, those not used since it last happened go.
const maxMemo = 1024

func (c *memo[T]) Get(r Reader, key string) (*T, bool, error) {
	v, ok := r.Get(key)
	if !ok {
		return nil, false, nil
	}
	t, err := c.of(key, v)
	return t, err == nil, err
}

// of decodes what the key holds.
func (c *memo[T]) of(key string, v barn.Value) (*T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, ok := c.new[key]
	if !ok {
		m, ok = c.last[key]
	}
	if ok = ok && len(v.Data) > 0 && &m.data[0] == &v.Data[0]; !ok { // values are never written to, so the same bytes are the same place
		m = memoized[T]{v.Data, new(T)}
		if err := json.Unmarshal(v.Data, m.value); err != nil {
			return nil, errs.E(errs.Corrupt, "read table", "%w", err).WithField(key)
		}
	}
	if c.new == nil || len(c.new) >= maxMemo {
		c.new, c.last = map[string]memoized[T]{}, c.new
	}
	c.new[key] = m
	return m.value, nil
}

// Spec returns a run's spec, which is for reading only. Errors: NotFound.
func (d *Cache) Spec(r Reader, run string) (*Spec, error) {
	s, ok, err := d.Specs.Get(r, SpecPrefix+run)
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "read run", "there is no run %q", run)
	}
	return s, err
}

// State returns a run's state, with regions and outputs that the caller may change.
func (d *Cache) State(r Reader, run string) (State, error) {
	s, ok, err := d.states.Get(r, StatePrefix+run)
	if !ok {
		return State{}, err
	}
	st := *s
	st.Regions, st.Outputs = slices.Clone(s.Regions), slices.Clone(s.Outputs)
	return st, nil
}

// Run is mustRun.
func (d *Cache) Run(r Reader, op, id string) (*Spec, State, error) {
	spec, ok, err := d.Specs.Get(r, SpecPrefix+id)
	if err != nil {
		return nil, State{}, err
	}
	if !ok {
		return nil, State{}, NoRun(op, id)
	}
	st, err := d.State(r, id)
	return spec, st, err
}

// Slice returns the state of one slice.
func (d *Cache) Slice(r Reader, run, name string) (SliceState, bool, error) {
	s, ok, err := d.slices.Get(r, SliceKey(run, name))
	if !ok {
		return SliceState{}, false, err
	}
	return *s, true, nil
}

// AllSlices returns the slices of a run, by name.
func (d *Cache) AllSlices(r Reader, run string) ([]NamedSlice, error) {
	var out []NamedSlice
	var err error
	prefix := SlicePrefix + run + "/"
	r.Range(prefix, func(key string, v barn.Value) bool {
		var s *SliceState
		if s, err = d.slices.of(key, v); err == nil {
			out = append(out, NamedSlice{strings.TrimPrefix(key, prefix), *s})
		}
		return err == nil
	})
	return out, err
}

// Node returns a node's state, the zero one if there is none.
func (d *Cache) Node(r Reader, name string) (NodeState, bool, error) {
	n, ok, err := d.nodes.Get(r, NodePrefix+name)
	if !ok {
		return NodeState{}, false, err
	}
	return *n, true, nil
}
