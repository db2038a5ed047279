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

// bindStreaming creates the operator for an unbounded stream. Instead of returning a final count, these operators
// emit a row without columns for each violation as soon as they detect it.

func bindStreaming(s *operator.Setup, keys keyColumns) (operator.Operator, error) {
	if s.Block.Step.Timed == nil {
		return &missingFromTable{keyColumns: keys}, nil
	}
	k, err := operator.NewKeyed(s)
	if err != nil {
		return nil, err
	}
	k.Schemas = keys.recordSchemas(s)
	if len(s.Block.In) == 1 {
		k.Fire = k.Expire
		return &duplicateCounter{k, keys}, nil
	}
	n := &missingFromStream{Keyed: k, keyColumns: keys}
	k.Fire = n.fire
	return n, nil
}

// recordSchemas describes the keys in the state table. A key may come from either input.
func (k keyColumns) recordSchemas(s *operator.Setup) []state.RecordSchema {
	key := state.KeyOf(s.In(0), k.keys[0])
	for i := 0; i < len(key) && len(s.Block.In) > 1; i++ {
		rightField := s.In(1)[k.keys[1][i]]
		key[i].Names, key[i].PII = append(key[i].Names, rightField.Name), cmp.Or(key[i].PII, rightField.PII)
	}
	return []state.RecordSchema{{Key: key}}
}

// countRows returns a Push that emits a row without columns each time isViolation returns true for a key. It skips
// keys that contain a null.
func (k keyColumns) countRows(input int, isViolation func(key []byte, group int) bool) operator.Push {
	var encoder operator.KeyEncoder
	return func(in *vector.Batch, out operator.Output) error {
		columns, n := k.read(nil, in, input), 0
		encoder.SetBatch(columns, in.Len)
		for row := range in.Len {
			if !slices.ContainsFunc(columns, func(v *vector.Vector) bool { return v.IsNull(row) }) && isViolation(encoder.Of(row)) {
				n++
			}
		}
		return out.Emit(&vector.Batch{Len: n})
	}
}

// duplicateCounter counts the rows whose key was already seen within the preceding TTL.
type duplicateCounter struct {
	*operator.Keyed
	keyColumns
}

// Worker implements operator.Operator.
func (r *duplicateCounter) Worker(int, int) operator.Push {
	var now int64
	push := r.countRows(0, func(key []byte, group int) bool {
		seen := r.Table.Find(key) && r.Table.Timer() > now
		r.Table.Set(group, nil, now+int64(r.Timed.TTL))
		return seen
	})
	return r.InOrder(func(in *vector.Batch, out operator.Output) error {
		now = time.Now().UnixNano()
		return push(in, out)
	})
}

// missingFromTable counts the rows whose key is missing from a bounded second input, which is read completely before
// the first input starts.
type missingFromTable struct {
	keyColumns
	knownKeys *state.Table
}

// Open implements operator.Holder.
func (n *missingFromTable) Open(a *spill.Account) {
	n.knownKeys = state.New(a.Disk, a.MaxReserved()/4, false)
}

// Worker implements operator.Operator.
func (n *missingFromTable) Worker(_, input int) operator.Push {
	push := n.countRows(input, func(key []byte, group int) bool {
		found := n.knownKeys.Find(key)
		if input == 1 && !found {
			n.knownKeys.Set(group, nil, state.Never)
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
func (n *missingFromTable) Seal(context.Context) error { return nil }

// Drain implements operator.Holder.
func (n *missingFromTable) Drain(context.Context, bool) (operator.Results, error) { return nil, nil }

// Close implements operator.Holder.
func (n *missingFromTable) Close() error { return n.knownKeys.Close() }

// missingFromStream counts the rows whose key does not appear in an unbounded second input within the TTL. The TTL
// is measured from the first row with that key.
//
// Until the second input delivers a key, the key's value in the table is the number of rows that are waiting for it.
// Afterwards the value is empty.
type missingFromStream struct {
	*operator.Keyed
	keyColumns
	startedAt int64
	value     []byte
}

// Open implements operator.Holder.
func (n *missingFromStream) Open(a *spill.Account) {
	n.Keyed.Open(a)
	n.startedAt = time.Now().UnixNano()
}

func (n *missingFromStream) waitingRows() int64 {
	n.value = n.Table.Value(n.value[:0])
	rows, _ := state.Varint(n.value)
	return rows
}

func (n *missingFromStream) setWaiting(group int, rows, until int64) {
	n.value = binary.AppendVarint(n.value[:0], rows)
	n.Table.Set(group, n.value, until)
}

// Worker implements operator.Operator.
func (n *missingFromStream) Worker(_, input int) operator.Push {
	return n.InOrder(n.countRows(input, func(key []byte, group int) bool {
		switch found := n.Table.Find(key); {
		case found && n.Table.ValueLen() == 0:
		case input == 1:
			n.Table.Set(group, nil, state.Never)
		case found:
			n.setWaiting(group, n.waitingRows()+1, n.Table.Timer())
		default:
			n.setWaiting(group, 1, time.Now().Add(n.Timed.TTL).UnixNano())
		}
		return false
	}))
}

// fire counts the rows that have waited longer than the TTL for their key. If the second input is still catching up
// with its source, at startup or after a restart, fire extends the wait instead.
func (n *missingFromStream) fire(out operator.Output) error {
	ttl, until, missing := int64(n.Timed.TTL), n.FireUpTo(), 0
	catchingUp := !n.RightReady || until < n.startedAt+ttl
	if catchingUp {
		until = n.Now
	}
	for {
		if _, ok := n.Table.NextDue(until); !ok {
			return out.Emit(&vector.Batch{Len: missing})
		}
		if catchingUp {
			n.setWaiting(n.Table.Group(), n.waitingRows(), n.Now+ttl)
			continue
		}
		missing += int(n.waitingRows())
		n.Table.Remove()
	}
}
