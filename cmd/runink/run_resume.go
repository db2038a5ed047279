package main

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
)

// A checkpoint names its state after the steps that the compiler generated, and another compiler may generate others. A stream
// whose code is unchanged therefore runs the plan of its checkpoint. Only the plan is reused: Go steps are built again, and
// connectors are those of this release.

// planChooser decides between compiling a file and the plan of its checkpoint.
type planChooser struct {
	c           *cobra.Command
	file        string
	flags       runFlags
	checkpoints checkpointStore // nil if the run keeps none
	forCluster  bool
}

// choose returns a result that has the plan of the selected scenario. It calls compileAnew unless the checkpoint has that plan.
func (x planChooser) choose(ctx context.Context, compileAnew func() (*compile.Result, error)) (*compile.Result, error) {
	code, err := x.selectedStream(ctx)
	if err != nil {
		return nil, err
	}
	if x.flags.stream.adoptPlan != "" {
		return x.adopt(ctx, code)
	}
	if code == nil || x.flags.reread {
		return compileAnew()
	}
	r, needsAdoption, err := x.reuse(ctx, code)
	switch {
	case r != nil || err != nil:
		return r, err
	case needsAdoption:
		return x.compileForOldCheckpoint(ctx, code, compileAnew)
	}
	return compileAnew()
}

// selectedStream returns nil unless the run is that of a streaming scenario with a place for checkpoints.
func (x planChooser) selectedStream(ctx context.Context) (*compile.Code, error) {
	if x.checkpoints == nil {
		return nil, nil
	}
	all, err := compile.ReadCode(ctx, x.file, x.forCluster)
	if err != nil {
		return nil, err
	}
	for _, code := range all {
		wanted := x.flags.scenario
		isSelected := wanted == "" && len(all) == 1 || wanted != "" && (wanted == code.Name || wanted == code.Scenario)
		if isSelected && code.IsStreaming {
			return code, nil
		}
	}
	return nil, nil
}

// reuse returns the checkpoint's plan, or nil if the code must be compiled. isUnrecorded is true if there is a checkpoint, but it
// does not tell whether the code has changed.
func (x planChooser) reuse(ctx context.Context, code *compile.Code) (r *compile.Result, isUnrecorded bool, err error) {
	n, p, err := x.checkpoints.last(ctx, code)
	if err != nil || p == nil {
		return nil, n > 0, err
	}
	if slices.ContainsFunc(p.Blocks, x.dropsSource) { // The source's columns must be inferred again.
		return nil, false, nil
	}
	r, match := code.Reuse(p)
	if match != compile.Unchanged {
		return nil, match == compile.Unproven, nil
	}
	if p.Version < plan.Version {
		eprintf(x.c, "note: %s keeps the plan and the results of an earlier release, until you edit it or use --reread\n", code.Name)
	}
	return r, false, nil
}

func (x planChooser) dropsSource(b plan.Block) bool {
	return b.Kind == plan.KindSource && slices.Contains(x.flags.stream.dropState, b.Name)
}

// compileForOldCheckpoint compiles a stream whose checkpoint has no usable plan, and explains how to get one if it is needed.
func (x planChooser) compileForOldCheckpoint(ctx context.Context, code *compile.Code, compileAnew func() (*compile.Result, error)) (*compile.Result, error) {
	r, err := compileAnew()
	if errors.Is(err, clibase.ErrDiagnosed) {
		return nil, migrate.PlanRequired(code.Name, "the pipeline now has errors", x.commands())
	}
	if err != nil || len(x.flags.stream.dropState) > 0 {
		return r, err
	}
	p, err := pickScenario(r, x.file, x.flags.scenario)
	if err != nil {
		return nil, err
	}
	changes, err := x.changes(ctx, p)
	if err != nil {
		return nil, err
	}
	if problem := migrate.WhyNotResume(p, changes); problem != "" {
		return nil, migrate.PlanRequired(code.Name, problem, x.commands())
	}
	eprintf(x.c, "note: an earlier release wrote the checkpoint of %s; it continues with a new plan, and so with the results of this release\n", code.Name)
	return r, nil
}

// adopt returns the plan of --adopt-plan, which the run's first checkpoint then stores. code is from selectedStream.
func (x planChooser) adopt(ctx context.Context, code *compile.Code) (*compile.Result, error) {
	refuse := func(problem, hint string) error {
		return errs.E(errs.Invalid, "adopt plan", "%s", problem).WithField("--"+migrate.AdoptFlag).WithHint("%s", hint)
	}
	if x.flags.reread {
		return nil, refuse("--reread discards the checkpoint that the plan is for", "omit one of the two flags")
	}
	if code == nil {
		return nil, refuse("the run does not resume a stream", "specify a streaming pipeline, with --state for a local run, and --scenario if the file has several")
	}
	p, err := migrate.ReadPlan(x.flags.stream.adoptPlan, code.Name)
	if err != nil {
		return nil, err
	}
	r, match := code.Reuse(p)
	if match == compile.Changed {
		return nil, refuse("the plan was not compiled from the current source", "create the plan again, from the source of the last run")
	}
	changes, err := x.changes(ctx, p)
	if err != nil {
		return nil, err
	}
	return r, migrate.CheckAdoption(changes)
}

func (x planChooser) changes(ctx context.Context, p *plan.Plan) ([]checkpoint.Change, error) {
	params, err := clibase.ParsePairs("--param", x.flags.params)
	if err != nil {
		return nil, err
	}
	if err := defaultScheduledTime(p, params, nil); err != nil {
		return nil, err
	}
	layout, err := layoutOf(p, params)
	if err != nil {
		return nil, err
	}
	return x.checkpoints.changes(ctx, p, layout)
}

// commands repeats the command line, and selects the flags that `runink plan` needs for the same plan.
func (x planChooser) commands() (c migrate.Commands) {
	if !x.forCluster {
		c.Plan = []string{"--offline"}
	}
	x.c.Flags().Visit(func(f *pflag.Flag) {
		words := flagWords(f)
		c.Run = append(c.Run, words...)
		if slices.Contains([]string{"state", "herd", "target", "context", "address"}, f.Name) {
			c.Plan = append(c.Plan, words...)
		}
	})
	file := shellQuotePath(x.file)
	return migrate.Commands{Plan: append(c.Plan, file), Run: append(c.Run, file)}
}

// flagWords returns the words that set a flag to its value in a shell.
func flagWords(f *pflag.Flag) (words []string) {
	values := []string{f.Value.String()}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		values = list.GetSlice()
	}
	for _, value := range values {
		if value != "" && value == f.NoOptDefVal {
			words = append(words, "--"+f.Name)
		} else {
			words = append(words, "--"+f.Name+"="+shellQuote(value))
		}
	}
	return words
}

// chooseAll is choose for `runink plan`, which shows every scenario.
func (x planChooser) chooseAll(ctx context.Context, compileAnew func() (*compile.Result, error)) (*compile.Result, error) {
	all, err := compile.ReadCode(ctx, x.file, x.forCluster)
	if err != nil {
		return nil, err
	}
	var reused *compile.Result
	stored := map[string]*plan.Plan{}
	for _, code := range all {
		if !code.IsStreaming {
			continue
		}
		r, isUnrecorded, err := x.reuse(ctx, code)
		if err != nil && !x.forCluster { // The command works without a cluster, and printChanges reports the problem.
			return nil, err
		}
		if isUnrecorded {
			eprintf(x.c, "note: an earlier release wrote the checkpoint of %s; if a new plan cannot keep its state, `runink run` shows how to adopt the old one\n", code.Name)
		}
		if r != nil {
			reused, stored[code.Name] = r, r.Plans[0]
		}
	}
	if reused != nil && len(stored) == len(all) {
		reused.Plans = nil
		for _, code := range all {
			reused.Plans = append(reused.Plans, stored[code.Name])
		}
		return reused, nil
	}
	r, err := compileAnew()
	if err != nil {
		return nil, err
	}
	for i, p := range r.Plans {
		r.Plans[i] = cmp.Or(stored[p.Name], p)
	}
	return r, nil
}
