// Package filter evaluates a site's submit filters, which replace Slurm's job_submit plugins.
//
// The leader runs the filters, so no client can skip them. Conditions are in the Common Expression Language, which
// has no side effects and whose cost can be limited. A condition that cannot be evaluated rejects the job.
package filter

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"cel.dev/cel-go/cel"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/errs"
)

// maxCost limits the evaluation of one condition, in CEL's units of about one operation.
const maxCost = 100_000

// Rules holds compiled filters. It is safe for concurrent use.
type Rules []rule

type rule struct {
	*v1.SubmitFilter
	condition cel.Program
}

// Compile validates and compiles filters.
//
// Errors: Invalid.
func Compile(filters []*v1.SubmitFilter) (rules Rules, err error) {
	for _, f := range filters {
		r, err := compile(f)
		if err != nil {
			return nil, errs.E(errs.Invalid, "submit filter "+f.Name, "%w", err).WithHint("docs/jobs/policies.md lists the variables and options")
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func compile(f *v1.SubmitFilter) (r rule, err error) {
	if len(f.Set) == 0 && f.Message == "" {
		return r, errors.New("a filter that rejects jobs requires a message")
	}
	env, err := cel.NewEnv(declarations()...)
	if err != nil {
		return r, err
	}
	tree, issues := env.Compile(f.When)
	if err := issues.Err(); err != nil {
		return r, err
	} else if !tree.OutputType().IsExactType(cel.BoolType) {
		return r, fmt.Errorf("the condition has the type %s instead of bool", tree.OutputType())
	}
	condition, err := env.Program(tree, cel.CostLimit(maxCost), cel.EvalOptions(cel.OptOptimize))
	return rule{f, condition}, cmp.Or(err, setOptions(&v1.JobSpec{}, f.Set))
}

func (r rule) matches(vars map[string]any) (bool, error) {
	result, _, err := r.condition.Eval(vars)
	if err != nil {
		return false, errs.E(errs.Denied, "submit filter "+r.Name, "the condition cannot be evaluated: %w", err).WithHint("ask an operator to correct the filter")
	}
	matched, _ := result.Value().(bool)
	return matched, nil
}

// Rewrite applies the filters that set options to a request, and returns their messages. Each filter sees the changes
// of the earlier filters.
func (rules Rules) Rewrite(u *v1.User, spec *v1.JobSpec) (messages []string, err error) {
	for _, r := range rules {
		if len(r.Set) == 0 {
			continue
		}
		spec.Herd = cmp.Or(spec.Herd, u.Herds[0])
		matched, err := r.matches(variables(&v1.Job{User: u.Name, Uid: u.Uid, Spec: spec}))
		if matched {
			messages, err = append(messages, r.Message), setOptions(spec, r.Set)
		}
		if err != nil {
			return nil, err
		}
	}
	return messages, nil
}

// Check applies the filters that reject jobs. The job must have its defaults and its shares.
//
// Errors: Denied.
func (rules Rules) Check(j *v1.Job) error { return rules.check(variables(j)) }

// Narrow returns a copy of a job's division with only the node counts that Check accepts, next to that of the job's
// shares. The scheduler could otherwise give the job more nodes, memory or GPUs than a filter allows. If the range
// has changed, refusal says why. d may be nil.
func (rules Rules) Narrow(j *v1.Job, d *scheduler.Division) (_ *scheduler.Division, refusal string) {
	if d == nil {
		return nil, ""
	}
	vars, narrowed := variables(j), *d
	accepts := func(nodes int) bool {
		needs := d.MaxNeeds(nodes)
		vars["nodes"], vars["gpus"], vars["memory_mib"] = int64(nodes), needs.Get("gpu"), needs.Memory>>20
		if d.GathersGPUs() {
			vars["tasks"], vars["cpus"] = int64(max(nodes, d.Gather.Tasks)), d.Gather.CPUs(nodes, d.Tasks)
		}
		err := rules.check(vars)
		if err != nil {
			refusal = fmt.Sprintf("the job may get %d nodes: %v", nodes, err)
		}
		return err == nil
	}
	preferred := min(len(j.Shares), d.MaxNodes)
	if !accepts(preferred) {
		return nil, refusal
	}
	narrowed.MinNodes, narrowed.MaxNodes = preferred, preferred
	for narrowed.MinNodes > d.MinNodes && accepts(narrowed.MinNodes-1) {
		narrowed.MinNodes--
	}
	for narrowed.MaxNodes < d.MaxNodes && accepts(narrowed.MaxNodes+1) {
		narrowed.MaxNodes++
	}
	return &narrowed, refusal
}

func (rules Rules) check(vars map[string]any) error {
	for _, r := range rules {
		if len(r.Set) > 0 {
			continue
		}
		if matched, err := r.matches(vars); err != nil {
			return err
		} else if matched {
			return errs.E(errs.Denied, "submit filter "+r.Name, "%s", r.Message).WithHint("change the job, or ask an operator")
		}
	}
	return nil
}

// Cache holds the filters that were compiled last. The zero value is ready to use.
type Cache struct {
	mu    sync.Mutex
	rules Rules
}

// Compile is like the function Compile, but reuses its result while the filters are unchanged.
func (c *Cache) Compile(filters []*v1.SubmitFilter) (_ Rules, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.EqualFunc(c.rules, filters, func(r rule, f *v1.SubmitFilter) bool { return proto.Equal(r.SubmitFilter, f) }) {
		c.rules, err = Compile(filters)
	}
	return c.rules, err
}
