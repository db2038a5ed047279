package changelog

import (
	"bytes"
	"cmp"
	"math"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// Ranking describes a step whose result for a key is a function of the key's first rows in some order.
type Ranking struct {
	Order []vector.SortKey // starts with the key
	Keys  int
	// Limit is the number of rows that count, or 0 for all. With Ties, so do the rows that tie with the last of them.
	Limit int64
	Ties  bool
	// Compute emits the results for the rows of several keys. ends holds the end of each key's rows. If it is nil, the
	// rows are the results.
	Compute func(rows *vector.Batch, ends []int32, out operator.Output) error
	// Validate, if set, wraps the step's input to reject rows.
	Validate func(operator.Push) operator.Push
}

// ranked computes the results of each changed key before and after its changes, and emits the difference.
type ranked struct {
	*Step
	Ranking
	set           *Rows
	before, after partitions
	outranked     [][]byte
}

type partitions struct {
	rows vector.Batch
	ends []int32
}

// NewRanked returns the incremental form of a step.
func NewRanked(setup *operator.Setup, ranking Ranking) (_ operator.Operator, err error) {
	r := &ranked{Ranking: ranking}
	if r.Step, err = NewStep(setup, r.flush); err != nil {
		return nil, err
	}
	layout := Layout{Fields: setup.In(0), Numbered: r.Timed.AppendOnly}
	for i, key := range r.Order {
		if i < r.Keys {
			layout.Key = append(layout.Key, key.Column)
		} else {
			layout.By = append(layout.By, Order{key.Column, state.Descending * state.Order(vector.Bit(key.Descending))})
		}
	}
	r.set, r.Limit = r.NewRows(layout), cmp.Or(r.Limit, math.MaxInt64)
	r.set.Reset(&r.before.rows)
	r.set.Reset(&r.after.rows)
	return r, nil
}

// Worker implements operator.Operator.
func (r *ranked) Worker(int, int) operator.Push {
	if r.Validate != nil {
		return r.Validate(r.InOrder(r.set.Push))
	}
	return r.InOrder(r.set.Push)
}

func (r *ranked) flush(out operator.Output) error {
	for key := range r.set.ChangedKeys() {
		err := r.load(&r.before, key)
		if err == nil {
			err = r.commit(key)
		}
		if err == nil {
			err = r.load(&r.after, key)
		}
		if err == nil && (IsFull(&r.before.rows) || IsFull(&r.after.rows)) {
			err = r.emit(out)
		}
		if err != nil {
			return err
		}
	}
	return r.emit(out)
}

// cutoff finds the rows of a key that count.
type cutoff struct {
	*Ranking
	taken int64
	last  []byte
}

// take returns how many copies of the key's next row count.
func (c *cutoff) take(e state.Entry) int64 {
	n := Count(e.Value)
	if !c.Ties {
		n = min(n, c.Limit-c.taken)
	} else if c.taken >= c.Limit && !bytes.HasPrefix(e.Key, Prefix(c.last, len(c.Order))) {
		return 0
	}
	c.taken, c.last = c.taken+n, e.Key
	return n
}

func (r *ranked) commit(key []byte) error {
	first := cutoff{Ranking: &r.Ranking}
	for change := range r.set.Pending.Scan(key) {
		if r.Timed.AppendOnly && first.take(change) == 0 {
			break
		}
		if _, _, err := r.set.Commit(change); err != nil {
			return err
		}
	}
	return nil
}

// load appends the rows of a key that count. Without retractions, the other rows can never count again, so it removes them.
func (r *ranked) load(p *partitions, key []byte) error {
	first := cutoff{Ranking: &r.Ranking}
	for e := range r.Tree.Scan(key) {
		n := first.take(e)
		if n == 0 && !r.Timed.AppendOnly {
			break
		} else if n == 0 {
			r.outranked = append(r.outranked, bytes.Clone(e.Key))
		}
		for range n {
			if r.set.LoadInto(&p.rows, e.Key); p.rows.Len%64 != 0 {
				continue
			}
			if err := r.CheckFits(&p.rows); err != nil {
				return err
			}
		}
	}
	for _, row := range r.outranked {
		r.Tree.Find(row)
		r.Tree.Remove()
	}
	if r.outranked = r.outranked[:0]; first.taken > 0 {
		p.ends = append(p.ends, int32(p.rows.Len))
	}
	return nil
}

func (r *ranked) emit(out operator.Output) error {
	for i, p := range []*partitions{&r.before, &r.after} {
		weight := int64(2*i - 1)
		if r.Compute == nil || p.rows.Len == 0 {
			r.Collect(&p.rows, nil, weight)
		} else if err := r.Compute(&p.rows, p.ends, Intercept(out, func(results *vector.Batch) error {
			r.Collect(results, nil, weight)
			return nil
		})); err != nil {
			return err
		}
		r.set.Reset(&p.rows)
		p.ends = p.ends[:0]
	}
	return r.EmitCollected(Pass, out)
}
