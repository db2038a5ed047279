package engine

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/keycount"
)

// CountKeys makes the step of a block of the kind plan.StepCountKeys. The engine does its work, with the Table's Keys.
func CountKeys(typ Type) Step { return countKeys{typ} }

type countKeys struct{ typ Type }

// In implements Step.
func (s countKeys) In() Type { return s.typ }

// Out implements Step.
func (s countKeys) Out() Type { return s.typ }

// KeyHasher fills dst with the keys of as many rows as it has room for, beginning at a row. It leaves out keys with a null,
// and returns how many it has made.
type KeyHasher func(dst []keycount.Key, columns []keycount.Column, b Batch, from int) int

// KeysOf names a KeyHasher in a Table: by an edge that leads to a step that counts keys, and the schema of the rows.
type KeysOf struct {
	Edge   int
	Schema string
}

// EdgeKeys returns the columns of the key if an edge leads to a step that counts keys, and the schemas in which its rows can
// arrive: as they were emitted, and as they travel to another slice.
func EdgeKeys(p *plan.Plan, e *plan.Edge) (columns, schemas []string) {
	b := p.Find(e.To)
	if b == nil || !b.CountsKeys() {
		return nil, nil
	}
	schemas = []string{e.Schema}
	if from := EmitSchema(p, e); from != "" {
		schemas = append(schemas, from)
	}
	return b.Step.KeyOf(e.Input), schemas
}

// bindKeys finds the KeyHasher of an edge. Rows from a block in the same trunk are hashed as they are, because a projection
// would cost more than the hash.
func (r *Run) bindKeys(e *edge) error {
	of := KeysOf{e.ID, e.Schema}
	if e.from != nil && e.cut == nil {
		of.Schema, r.sendProj[e.idx] = r.types[e.From].Name(), nil
	}
	if r.keys[e.idx] = r.table.Keys[of]; r.keys[e.idx] == nil {
		return errNoStage(e.to)
	}
	return nil
}

// keyExit takes the keys of a step that counts them.
type keyExit struct {
	b       *block
	columns []keycount.Column
	counter keycount.Counter
}

func (r *Run) newKeyExit(b *block) *keyExit {
	room := keycount.Room{Disk: r.job.Scratch, Workers: min(r.job.Workers, runtime.GOMAXPROCS(0)), Kept: 2 * defaultRoom, Tables: defaultRoom}
	if memory := r.room().Memory; memory > 0 { // Kept is small, because it is outside the limit of Go's heap
		room.Kept, room.Tables = memory/8, memory/2
	}
	x := &keyExit{b: b, columns: keycount.NewColumns(len(b.Step.KeyOf(0)))}
	integers := len(x.columns) == 1 && strings.HasPrefix(strings.TrimPrefix(r.g.plan.Schemas[b.In[0]].Fields[0].Type, "u"), "int")
	if len(b.In) == 2 {
		x.counter = keycount.Missing(room, integers)
	} else {
		x.counter = keycount.Repeated(room, integers)
	}
	return x
}

// Workers add to the counter themselves, because the order of keys does not matter. So the exit has no slots.
func (x *keyExit) slot() slot                         { return nil }
func (x *keyExit) commit(context.Context, slot) error { return nil }

// hashedRows is how many rows are hashed at once. Their keys fit the L1 cache.
const hashedRows = 512

// keepKeys adds the keys of rows to the step that an edge leads to.
func (w *worker) keepKeys(e *edge, rows Batch) error {
	x := w.r.exits[e.to.exit].(*keyExit)
	if w.keys == nil {
		w.keys = make([]keycount.Key, hashedRows)
	}
	for from, n := 0, rows.Len(); from < n; from += hashedRows {
		made := w.r.keys[e.idx](w.keys[:min(hashedRows, n-from)], x.columns, rows, from)
		if err := x.counter.Add(w.number, e.Input, w.keys[:made]); err != nil {
			return errs.Wrap("keep keys", err)
		}
	}
	return nil
}

// countKeys is the last work of a slice. Meanwhile it waits for the disk to take the outputs, which needs no processor.
func (r *Run) countKeys() error {
	if !slices.ContainsFunc(r.g.blocks, func(b *block) bool { return b.CountsKeys() }) {
		return nil
	}
	counted := make(chan error)
	go func() { counted <- eachExit(r, r.count) }()
	return errors.Join(eachExit(r, (*fileExit).sync), <-counted)
}

func (r *Run) count(x *keyExit) (err error) {
	began, deltas := time.Now(), make([]delta, len(r.g.blocks))
	if deltas[x.b.idx].out, err = x.counter.Count(); err != nil {
		return errs.Wrap("count keys", err)
	}
	r.counts.add(deltas, nil, began)
	return x.close()
}

// close is called again when the slice ends, because a slice that fails may not have counted.
func (x *keyExit) close() error { return x.counter.Close() }
