package countkeys

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// The steps here count rows that never end. They put each row out as soon as it counts, without its columns.

func bindEndless(s *operator.Setup, keys keyColumns) (operator.Operator, error) {
	if s.Block.Step.Timed == nil {
		return &notInTable{keyColumns: keys}, nil
	}
	k, err := operator.NewKeyed(s)
	if err != nil {
		return nil, err
	}
	if k.Forms = keys.forms(s); len(s.Block.In) == 1 {
		k.Fire = k.Expire
		return &repeated{k, keys}, nil
	}
	n := &notInStream{Keyed: k, keyColumns: keys}
	k.Fire = n.fire
	return n, nil
}

// forms describes keys that either input may have brought.
func (k keyColumns) forms(s *operator.Setup) []state.Form {
	key := state.KeyOf(s.In(0), k.keys[0])
	for i := 0; i < len(key) && len(s.Block.In) > 1; i++ {
		other := s.In(1)[k.keys[1][i]]
		key[i].Names, key[i].PII = append(key[i].Names, other.Name), cmp.Or(key[i].PII, other.PII)
	}
	return []state.Form{{Key: key}}
}

// each returns a Push that asks of each key without a null whether its row counts.
func (k keyColumns) each(input int, counts func(key []byte, group int) bool) operator.Push {
	var names operator.Keys
	return func(in *vector.Batch, out operator.Output) error {
		columns, n := in.Columns(nil, k.keys[input]), 0
		names.Take(columns, in.Len)
		for row := range in.Len {
			if !slices.ContainsFunc(columns, func(v *vector.Vector) bool { return v.IsNull(row) }) && counts(names.Of(row)) {
				n++
			}
		}
		return out.Emit(&vector.Batch{Len: n})
	}
}

// repeated counts the rows whose key another row has had within the TTL before.
type repeated struct {
	*operator.Keyed
	keyColumns
}

// Worker implements operator.Operator.
func (r *repeated) Worker(int, int) operator.Push {
	var now int64
	push := r.each(0, func(key []byte, group int) bool {
		seen := r.Table.Find(key) && r.Table.Timer() > now
		r.Table.Set(group, nil, now+int64(r.Timed.TTL))
		return seen
	})
	return r.InOrder(func(in *vector.Batch, out operator.Output) error {
		now = time.Now().UnixNano()
		return push(in, out)
	})
}

// notInTable counts the rows whose key a second input lacks that has ended before them.
type notInTable struct {
	keyColumns
	known *state.Table
}

// Open implements operator.Holder.
func (n *notInTable) Open(a *spill.Account) { n.known = state.New(a.Disk, a.Keeps()/4, false) }

// Worker implements operator.Operator.
func (n *notInTable) Worker(_, input int) operator.Push {
	push := n.each(input, func(key []byte, group int) bool {
		found := n.known.Find(key)
		if input == 1 && !found {
			n.known.Set(group, nil, state.Never)
		}
		return input == 0 && !found
	})
	return func(in *vector.Batch, out operator.Output) (err error) {
		if err := out.InOrder(); err != nil {
			return err
		}
		defer state.Catch(&err)
		return push(in, out)
	}
}

// Seal implements operator.Holder.
func (n *notInTable) Seal(context.Context) error { return nil }

// Drain implements operator.Holder.
func (n *notInTable) Drain(context.Context, bool) (operator.Results, error) { return nil, nil }

// Close implements operator.Holder.
func (n *notInTable) Close() error { return n.known.Close() }

// notInStream counts the rows whose key an endless second input has not brought within the TTL after the first of them.
// A known key has an empty value. Any other key has the number of the rows that wait for it.
type notInStream struct {
	*operator.Keyed
	keyColumns
	began int64
	value []byte
}

// Open implements operator.Holder.
func (n *notInStream) Open(a *spill.Account) {
	n.Keyed.Open(a)
	n.began = time.Now().UnixNano()
}

func (n *notInStream) waiting() int64 {
	n.value = n.Table.Value(n.value[:0])
	rows, _ := state.Varint(n.value)
	return rows
}

func (n *notInStream) wait(group int, rows, until int64) {
	n.value = binary.AppendVarint(n.value[:0], rows)
	n.Table.Set(group, n.value, until)
}

// Worker implements operator.Operator.
func (n *notInStream) Worker(_, input int) operator.Push {
	return n.InOrder(n.each(input, func(key []byte, group int) bool {
		switch found := n.Table.Find(key); {
		case found && n.Table.ValueLen() == 0:
		case input == 1:
			n.Table.Set(group, nil, state.Never)
		case found:
			n.wait(group, n.waiting()+1, n.Table.Timer())
		default:
			n.wait(group, 1, time.Now().Add(n.Timed.TTL).UnixNano())
		}
		return false
	}))
}

// fire has rows wait again while the second input catches up: for the first time, or after a restart.
func (n *notInStream) fire(out operator.Output) error {
	ttl, until, missing := int64(n.Timed.TTL), n.Until(), 0
	early := !n.RightReady || until < n.began+ttl
	if early {
		until = n.Now
	}
	for {
		if _, ok := n.Table.NextDue(until); !ok {
			return out.Emit(&vector.Batch{Len: missing})
		}
		if early {
			n.wait(n.Table.Group(), n.waiting(), n.Now+ttl)
			continue
		}
		missing += int(n.waiting())
		n.Table.Remove()
	}
}
