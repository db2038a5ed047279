package engine

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/all"
)

// Program lists what a binary provides in addition to the built-in steps, CSV and JSON.
type Program struct {
	Formats []*format.Def
	// Steps holds the steps written in Go, by block name.
	Steps map[string]operator.Bind
	// External binds Python steps and exec steps. It may be nil.
	External operator.Bind
	// DisabledRules lets tests check that no rule changes a result.
	DisabledRules []rules.Rule
}

func (p Program) bind(s *operator.Setup) (operator.Operator, error) {
	if goStep := p.Steps[s.Block.Name]; goStep != nil {
		return goStep(s)
	}
	if s.Block.IsExternal() && p.External != nil {
		return p.External(s)
	}
	return all.Bind(s)
}

func setupOf(p *plan.Plan, env *Env) operator.Setup {
	s := operator.Setup{Plan: p}
	if env != nil {
		s.Env, s.Ctx, s.Models, s.Host = env, env.Ctx, env.Models, &env.Host
	}
	return s
}

// Bind creates a standalone operator for one step. The operator emits all its columns.
func (p Program) Bind(env *Env, block string) (operator.Operator, error) {
	s := setupOf(env.plan, env)
	s.Block = env.plan.Find(block)
	if s.Block == nil || s.Block.Step == nil {
		return nil, errs.E(errs.NotFound, "bind step", "step %q not found", block)
	}
	op, err := p.bind(&s)
	if err != nil {
		return nil, err
	}
	op.Use(operator.AllColumns(s.Out()))
	if c, ok := op.(operator.Opener); ok {
		err = c.Connect()
	}
	return op, err
}

// format returns the definition of a format that is columnar or is converted to and from JSON lines. It returns nil
// if there is no such format.
func (p Program) format(name string) *format.Def {
	if name == jsonl.Array.Name {
		return &jsonl.Array
	}
	return slicesx.First(p.Formats, func(d *format.Def) bool { return d.Name == name })
}

func (p Program) columnar(name string) format.Columnar {
	if f := p.format(name); f != nil {
		return f.Columns
	}
	return nil
}
