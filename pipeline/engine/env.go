package engine

import (
	"errors"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/template"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/sdk"
)

// Env is the run's environment as steps see it: the typed parameters and the step context.
type Env struct {
	Ctx *sdk.Context
	// Models serves the @llm steps. If it is nil, those steps fail.
	Models llm.Models
	// MaskKey is the herd's key for the tokenize mask. A local run has no key and redacts the values instead.
	MaskKey []byte
	// Host runs the processes of external steps. The creator of the Env sets its fields, and closes it.
	Host operator.Host

	plan   *plan.Plan
	values map[string]any
	params map[string]string
}

// Resolve validates the given parameters against the plan and fills in defaults. Its errors identify an invalid
// parameter by its flag.
func Resolve(p *plan.Plan, given map[string]string) (map[string]string, error) {
	const op = "resolve parameters"
	out, err := rule.Params(p, given)
	if paramErr, ok := errors.AsType[*rule.ParamError](err); ok {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField(paramErr.Name).WithHint("%s", paramErr.Hint)
	}
	return out, err
}

// NewEnv creates the environment of a run. params must hold every parameter of the plan, as returned by Resolve.
func NewEnv(p *plan.Plan, params map[string]string, ctx *sdk.Context) (*Env, error) {
	e := &Env{Ctx: ctx, plan: p, values: map[string]any{}, params: params}
	for _, prm := range p.Params {
		v, err := rule.Param(prm.Type, params[prm.Name])
		if err != nil {
			return nil, errs.E(errs.Invalid, "read parameters", "%w", err).WithField(prm.Name)
		}
		e.values[prm.Name] = v
	}
	return e, nil
}

// Param returns a parameter's value: string, int64, float64, bool, time.Duration or time.Time.
func (e *Env) Param(name string) any { return e.values[name] }

// Egress returns the addresses outside the cluster that the Go steps of a slice may connect to.
func (e *Env) Egress(s *plan.Slice) ([]string, error) {
	return e.expandAll(s, func(b *plan.Block) []string { return b.Egress })
}

// expandAll calls templatesOf for each block of a slice, and expands the parameters in the returned strings.
func (e *Env) expandAll(s *plan.Slice, templatesOf func(*plan.Block) []string) ([]string, error) {
	var out []string
	for _, name := range s.Blocks {
		for _, text := range templatesOf(e.plan.Find(name)) {
			value, err := e.Expand(text)
			if err != nil {
				return nil, err
			}
			out = append(out, value)
		}
	}
	return out, nil
}

// Expand replaces each ${name} in s with the value of that parameter.
func (e *Env) Expand(s string) (string, error) { return template.Text(s, e.params) }

// Audiences returns the audiences for which the Go step of a slice may request tokens.
func (e *Env) Audiences(s *plan.Slice) ([]string, error) {
	return e.expandAll(s, func(b *plan.Block) []string { return b.Audiences })
}

// URI returns a block's URI with the values of the parameters.
func (e *Env) URI(b *plan.Block) (string, error) { return template.URI(b.URI, e.params) }
