package engine

import (
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/all"
)

// Program is what a binary has beside the built-in steps, CSV and JSON.
type Program struct {
	Formats []*format.Def
	// Steps are those that are written in Go, by block.
	Steps map[string]operator.Bind
}

func (p Program) bind(s *operator.Setup) (operator.Operator, error) {
	if own := p.Steps[s.Block.Name]; own != nil {
		return own(s)
	}
	return all.Bind(s)
}

func setupOf(p *plan.Plan, env *Env) operator.Setup {
	s := operator.Setup{Plan: p}
	if env != nil {
		s.Env, s.Ctx, s.Models = env, env.Ctx, env.Models
	}
	return s
}

// Bind makes the operator of one step by itself, which puts out all its columns.
func (p Program) Bind(env *Env, block string) (operator.Operator, error) {
	s := setupOf(env.plan, env)
	if s.Block = env.plan.Find(block); s.Block == nil || s.Block.Step == nil {
		return nil, errs.E(errs.NotFound, "bind step", "no step %q", block)
	}
	op, err := p.bind(&s)
	if err != nil {
		return nil, err
	}
	op.Use(operator.Every(s.Out()))
	if c, ok := op.(operator.Opener); ok {
		err = c.Connect()
	}
	return op, err
}

// format returns a format that is read or written by way of JSON lines or columns.
func (p Program) format(name string) *format.Def {
	if name == jsonl.Array.Name {
		return &jsonl.Array
	}
	if i := slices.IndexFunc(p.Formats, func(d *format.Def) bool { return d.Name == name }); i >= 0 {
		return p.Formats[i]
	}
	return nil
}

func (p Program) columnar(name string) format.Columnar {
	if f := p.format(name); f != nil {
		return f.Columns
	}
	return nil
}

// openSource finds out how a source is decoded.
func (r *Run) openSource(b *block) error {
	b.want = format.SourceOf(r.job.Plan, b.Block.Block)
	if b.columnar = r.job.Program.columnar(b.Format); b.columnar != nil {
		b.reread.most = r.job.Workers
		if !b.Endless() && slices.ContainsFunc(b.out, func(e *edge) bool { return e.Original }) {
			b.store = r.stores.add(&b.reread)
		}
		return nil
	}
	schema, err := records.NewSchema(b.Fields, b.Use, true)
	if err != nil {
		return err
	}
	b.copiesTo = r.copiesTo(b)
	lines := &textSource[*jsonl.Table]{want: b.want, format: jsonl.Format(), decoder: schema.JSON}
	switch f := r.job.Program.format(b.Format); {
	case b.Format == csv.Def.Name:
		s := &textSource[*csv.Table]{want: b.want, format: csv.Format(), decoder: schema.CSV}
		if b.copiesTo != nil {
			s.written = func(t *csv.Table) written { return t.Written(Separator(b.copiesTo.Block.Block)) }
		}
		b.text = s.open
		return nil
	case b.Format == jsonl.Def.Name && b.copiesTo != nil:
		lines.written = func(t *jsonl.Table) written { return t.Written() }
	case b.Format == jsonl.Def.Name:
	case f != nil && f.Lines != nil && f.Lines.Read != nil:
		lines.format = jsonl.From(f.Lines)
	default:
		return errs.E(errs.Unimplemented, "read source", "this program has no format %q", b.Format)
	}
	b.text = lines.open
	return nil
}
