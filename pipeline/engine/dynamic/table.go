package dynamic

import (
	"slices"
	"unsafe"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/sdk"
)

// New returns a builder of the plan's table. The builder fails with Unimplemented for a
// plan with Go steps, and with Invalid for one whose expressions or contracts are wrong.
func New(p *plan.Plan) engine.Builder { return With(nil)(p) }

// With is New for programs that have more formats than CSV and JSON.
func With(more []*format.Def) func(*plan.Plan) engine.Builder {
	return func(p *plan.Plan) engine.Builder {
		return func(env *engine.Env) (*engine.Table, error) {
			b := &tableBuilder{
				p: p, env: env, t: engine.NewTable(), more: more,
				schemas: map[string]*schema{}, types: map[string]*engine.RowType[Row]{},
			}
			if err := b.build(); err != nil {
				return nil, err
			}
			return b.t, nil
		}
	}
}

type tableBuilder struct {
	p       *plan.Plan
	env     *engine.Env
	t       *engine.Table
	more    []*format.Def
	schemas map[string]*schema
	types   map[string]*engine.RowType[Row]
}

func (b *tableBuilder) build() error {
	own := b.own()
	needed := b.needed(own)
	for name, ps := range b.p.Schemas {
		if !needed[name] {
			continue
		}
		ps.Name = name
		s, err := newSchema(ps)
		if err != nil {
			return err
		}
		b.schemas[name] = s
		b.types[name] = s.rowType()
		b.types[name].Own = slices.Clone[Row]
		b.types[name].Behind = int64(len(s.fields)) * int64(unsafe.Sizeof(Value{}))
		b.t.Types[name] = b.types[name]
	}
	for i := range b.p.Blocks {
		blk := &b.p.Blocks[i]
		if !own[blk.Name] {
			continue
		}
		if err := b.block(blk); err != nil {
			return &errs.Error{Kind: errs.KindOf(err), Op: string(blk.Kind) + " " + blk.Name, Hint: errs.HintOf(err), Err: err}
		}
	}
	for i := range b.p.Edges {
		e := &b.p.Edges[i]
		if !own[e.From] && !own[e.To] {
			continue
		}
		if err := b.edge(e); err != nil {
			return err
		}
	}
	return nil
}

// own names the blocks that may run: a plan of hundreds of slices has as many processes, and
// each would compile the expressions of all.
func (b *tableBuilder) own() map[string]bool {
	own := map[string]bool{}
	for _, s := range b.p.Slices {
		if b.env.Slice == "" || s.Name == b.env.Slice {
			for _, name := range s.Blocks {
				own[name] = true
			}
		}
	}
	return own
}

// needed names the schemas of what those blocks take in, make, and send to others.
func (b *tableBuilder) needed(own map[string]bool) map[string]bool {
	names := map[string]bool{}
	for i := range b.p.Blocks {
		blk := &b.p.Blocks[i]
		if !own[blk.Name] {
			continue
		}
		for _, name := range blk.Schemas() {
			names[name] = true
		}
		if blk.Kind == plan.KindSink {
			names[b.sinkSchema(blk)] = true
		}
	}
	for i := range b.p.Edges {
		e := &b.p.Edges[i]
		if e.Schema == "" || !own[e.From] && !own[e.To] {
			continue
		}
		names[e.Schema], names[engine.EmitSchema(b.p, e)] = true, true
		for _, pair := range engine.EdgeProjections(b.p, e) {
			names[pair[0]], names[pair[1]] = true, true
		}
	}
	return names
}

func (b *tableBuilder) block(blk *plan.Block) error {
	if c := b.schemas[blk.Contract]; c != nil && slices.ContainsFunc(c.fields, func(f field) bool { return f.check != nil }) {
		b.t.Checks[blk.Name] = engine.CheckerOf(c.check)
	}
	if err := b.measures(blk); err != nil {
		return err
	}
	switch blk.Kind {
	case plan.KindSource:
		return b.source(blk)
	case plan.KindSink:
		return b.sink(blk)
	case plan.KindStep:
		return b.step(blk)
	}
	return nil
}

// sinkSchema is what a sink writes: its declared input, else what its edges carry.
func (b *tableBuilder) sinkSchema(blk *plan.Block) string {
	return engine.SinkSchema(b.p, blk)
}

func (b *tableBuilder) sink(blk *plan.Block) error {
	name := b.sinkSchema(blk)
	s := b.schemas[name]
	if s == nil {
		return errs.E(errs.Invalid, "write sink", "no schema for its input")
	}
	if mask := s.mask(b.env); mask != nil {
		b.t.Masks[blk.Name] = mask
	}
	e := &engine.EncoderOf[Row]{Row: b.types[name], Put: s.jsonLine}
	switch f := b.format(blk); {
	case blk.Format == csv.Def.Name:
		sep := engine.Separator(blk)
		e.Head, e.Put = s.csvHeader(sep), s.csvLine(sep)
	case blk.Format == jsonl.Def.Name:
	case f == nil:
		return errs.E(errs.Unimplemented, "write sink", "this program has no format %q", blk.Format)
	case f.Columns != nil:
		b.t.Sinks[blk.Name] = engine.ColumnsTo(b.env, blk.Name, b.types[name], f.Columns)
		return nil
	default:
		e.File = f.Lines.Write
	}
	b.t.Sinks[blk.Name] = e
	return nil
}

// format returns a format that is read or written by way of JSON lines or columns.
func (b *tableBuilder) format(blk *plan.Block) *format.Def {
	if blk.Format == jsonl.Array.Name {
		return &jsonl.Array
	}
	i := slices.IndexFunc(b.more, func(d *format.Def) bool { return d.Name == blk.Format })
	if i < 0 {
		return nil
	}
	return b.more[i]
}

func (b *tableBuilder) step(blk *plan.Block) error {
	in, out := b.schemas[blk.In[0]], b.schemas[blk.Out]
	from, to := b.types[blk.In[0]], b.types[blk.Out]
	switch st := blk.Step; st.Kind {
	case plan.StepFilter:
		n, err := expr.Parse(st.Where, in.Fields, b.p.Params)
		if err != nil {
			return errs.E(errs.Invalid, "read where", "%w", err)
		}
		b.t.Steps[blk.Name] = engine.FilterTo(from, to, b.predicate(in, n))
	case plan.StepSelect, plan.StepUnion:
		b.t.Steps[blk.Name] = engine.MapWith(from, to, func() func(*Row, *Row) error { return copier(in, out) })
	case plan.StepDerive:
		return b.derive(blk, in, out, from, to)
	case plan.StepAggregate:
		return b.aggregate(blk, in, out, from, to)
	case plan.StepSort, plan.StepLimit:
		return b.rows(blk, in, from, to)
	case plan.StepSample:
		return b.sample(blk, from, to)
	case plan.StepExplode:
		return b.explode(blk, in, out, from, to)
	case plan.StepCast:
		return b.cast(blk, in, out, from, to)
	case plan.StepRename:
		return b.rename(blk, in, out, from, to)
	case plan.StepDistinct:
		return b.distinct(blk, in, from, to)
	case plan.StepCountKeys:
		b.t.Steps[blk.Name] = engine.CountKeys(from)
	case plan.StepLLM:
		b.ask(blk, in, out, from, to)
	case plan.StepJoin:
		if st.Func == "" {
			return b.join(blk, in, out, from, to)
		}
		return errGoStep(st)
	case plan.StepMap, plan.StepPred, plan.StepFlatMap:
		return errGoStep(st)
	default:
		return errs.E(errs.Unimplemented, "bind step", "this version of the engine does not know %q steps", st.Kind).
			WithHint("the plan was made by a newer runink: install that version here, too")
	}
	return nil
}

func errGoStep(st *plan.Step) error {
	return errs.E(errs.Unimplemented, "bind step", "a %s step in Go needs the bundle's own binary", st.Kind)
}

// predicate makes the evaluator of a condition for each worker.
func (b *tableBuilder) predicate(s *schema, n *expr.Node) func() func(*Row) (bool, error) {
	return func() func(*Row) (bool, error) {
		f := (&compiler{s: s, env: b.env}).bool(n)
		sc := &scope{}
		return func(r *Row) (bool, error) {
			sc.row, sc.err = *r, nil
			ok := f(sc)
			return ok, sc.err
		}
	}
}

// copier makes a map that copies the fields of equal name. One worker uses it.
func copier(in, out *schema) func(from, to *Row) error {
	index := make([]int, len(out.fields))
	for i, f := range out.fields {
		index[i] = in.find(f.Name)
	}
	return mover(index, out)
}

// mover makes a map whose output has at i what the input has at index[i]; zero where that is
// negative.
func mover(index []int, out *schema) func(from, to *Row) error {
	mem := &batchArena{}
	return func(from, to *Row) error {
		r := mem.row(out)
		for i, k := range index {
			if k >= 0 {
				r[i] = (*from)[k]
			}
		}
		*to = r
		return nil
	}
}

// batchArena makes rows that live as long as something refers to them: stages that are
// called row by row do not see where a batch ends.
type batchArena struct {
	free []Value
	rows int // for which it had room last
}

func (a *batchArena) row(s *schema) Row {
	n := len(s.fields)
	if len(a.free) < n {
		a.rows = min(max(firstRows, 2*a.rows), 512)
		a.free = make([]Value, a.rows*max(n, 1))
	}
	r := Row(a.free[:n:n])
	a.free = a.free[n:]
	copy(r, s.zero)
	return r
}

func (b *tableBuilder) derive(blk *plan.Block, in, out *schema, from, to *engine.RowType[Row]) error {
	nodes := map[string]*expr.Node{}
	for _, e := range blk.Step.Exprs {
		n, err := expr.Parse(e.Expr, in.Fields, b.p.Params)
		if err != nil {
			return errs.E(errs.Invalid, "read "+e.Name, "%w", err)
		}
		nodes[e.Name] = n
	}
	b.t.Steps[blk.Name] = &engine.StageOf[Row, Row]{From: from, To: to, Make: func() func(*sdk.Batch[Row], *sdk.Batch[Row]) error {
		c := &compiler{s: in, env: b.env}
		index := make([]int, len(out.fields))
		set := make([]func(*scope, *Value), len(out.fields))
		for i, f := range out.fields {
			index[i] = in.find(f.Name)
			if n := nodes[f.Name]; n != nil {
				set[i] = c.value(n, f.Type, f.Nullable)
			}
		}
		mem, sc := &arena{}, &scope{}
		return func(in, res *sdk.Batch[Row]) error {
			mem.reset()
			for k, row := range in.Rows {
				sc.row, sc.err = row, nil
				r := mem.row(out)
				for i := range r {
					if set[i] != nil {
						set[i](sc, &r[i])
					} else if index[i] >= 0 {
						r[i] = row[index[i]]
					}
				}
				if sc.err != nil {
					res.Rejects = append(res.Rejects, sdk.RejectOf(in.Origins[k], sc.err))
					continue
				}
				*res.Append(in.Origins[k]) = r
			}
			return nil
		}
	}}
	return nil
}

func (b *tableBuilder) edge(e *plan.Edge) error {
	if e.Schema == "" {
		return nil
	}
	from := engine.EmitSchema(b.p, e)
	if e.When != "" {
		s := b.schemas[from]
		n, err := expr.Parse(e.When, s.Fields, b.p.Params)
		if err == nil && n.Kind != expr.Bool {
			err = errs.E(errs.Invalid, "read condition", "%q is no condition", e.When)
		}
		if err != nil {
			return errs.E(errs.Invalid, "read when", "edge %s to %s: %w", e.From, e.To, err)
		}
		b.t.Conds[e.ID] = engine.CondOf(b.predicate(s, n))
	}
	columns, schemas := engine.EdgeKeys(b.p, e)
	for _, name := range schemas {
		b.t.Keys[engine.KeysOf{Edge: e.ID, Schema: name}] = b.schemas[name].keyHasher(columns)
	}
	for _, pair := range engine.EdgeProjections(b.p, e) {
		in, out := b.schemas[pair[0]], b.schemas[pair[1]]
		b.t.Projects[pair] = func(dst, src engine.Batch) {
			d, s := dst.(*sdk.Batch[Row]), src.(*sdk.Batch[Row])
			f := copier(in, out)
			for i := range s.Rows {
				_ = f(&s.Rows[i], d.Append(s.Origins[i])) // a copier never fails
			}
		}
	}
	return nil
}
