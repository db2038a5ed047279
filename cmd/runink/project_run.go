package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/project"
)

// projectRunFlags holds the flags of `runink run` that apply only to a project.
type projectRunFlags struct {
	selectors           []string
	partition, from, to string
}

// add leaves out --partition, which a program shares.
func (f *projectRunFlags) add(c *cobra.Command) {
	fl := c.Flags()
	fl.StringSliceVar(&f.selectors, "select", nil, "`PIPELINES` of a project to run, by name or path; NAME+ adds those downstream, and +NAME those upstream")
	fl.StringVar(&f.from, "from", "", "first `DATE` for the partitioned pipelines of a project")
	fl.StringVar(&f.to, "to", "", "last `DATE` for the partitioned pipelines of a project")
}

// projectRunner runs the pipelines of a project in one place.
type projectRunner interface {
	// prepare is called for each pipeline before any of them runs. The result runs the pipeline once.
	prepare(x *project.Pipeline, params map[string]string) (runOnce, error)
}

type runOnce func(params map[string]string, into *pipelineOutcome) error

// The states of a pipelineOutcome.
const (
	outcomeSucceeded = "succeeded"
	outcomeFailed    = "failed"
	outcomeSkipped   = "skipped"
)

// pipelineOutcome sums up the runs of one pipeline.
type pipelineOutcome struct {
	Pipeline   string           `json:"pipeline"`
	State      string           `json:"state"`
	Reason     string           `json:"reason,omitempty"`
	Partitions []string         `json:"partitions,omitempty"` // those that have succeeded
	Runs       []string         `json:"runs,omitempty"`       // IDs in the cluster
	Rows       map[string]int64 `json:"rows"`                 // by output
	Rejected   int64            `json:"rejected"`
}

// projectTask is a selected pipeline, and the parameters of each of its runs.
type projectTask struct {
	*project.Pipeline
	runs []map[string]string
	run  runOnce
}

// runProject runs pipelines one at a time, each after its upstream. A failure skips only what is downstream of it.
func runProject(c *cobra.Command, dir string, f runFlags) error {
	if err := rejectFlags(c, "input scenario watch dry-run id-file request-id dependency usage state drain replace rollback drop-state accept"); err != nil {
		return err
	}
	o, err := openProject(c, dir, targetUse(!f.local))
	if err != nil {
		return err
	}
	runner, release, err := newProjectRunner(c, o, f)
	if err != nil {
		return err
	}
	defer release()
	if err := o.report(c); err != nil {
		return err
	}
	tasks, err := selectTasks(c, o, f)
	if err != nil {
		return err
	}
	for i := range tasks {
		if t := &tasks[i]; len(t.runs) > 0 {
			if t.run, err = runner.prepare(t.Pipeline, t.runs[0]); err != nil {
				return errs.Wrap(t.Name, err)
			}
		}
	}
	return runTasks(c, tasks)
}

func selectTasks(c *cobra.Command, o *openedProject, f runFlags) (tasks []projectTask, _ error) {
	selectors := f.project.selectors
	if len(selectors) == 0 {
		if _, err := o.named(); err != nil {
			return nil, err
		}
		selectors = []string{"./" + o.part}
	}
	selected, err := o.Select(selectors...)
	if err != nil {
		return nil, err
	}
	params, err := clibase.ParsePairs("--param", f.params)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkParamsUsed(c, selected, params), f.project.checkRange(c, selected, params)); err != nil {
		return nil, err
	}
	for _, x := range selected {
		runs, err := f.project.runsOf(x.Plan(), declaredParams(x.Plan(), params))
		if err != nil {
			return nil, errs.Wrap(x.Name, err)
		}
		tasks = append(tasks, projectTask{Pipeline: x, runs: runs})
	}
	return tasks, nil
}

// checkRange also sets from and to for --partition.
func (f *projectRunFlags) checkRange(c *cobra.Command, selected []*project.Pipeline, params map[string]string) error {
	const usage = "pass --partition 2026-03-10, or --from 2026-03-01 --to 2026-03-31"
	refuse := func(format string, args ...any) error {
		return badInput(c, format, args...).WithHint(usage)
	}
	first := slices.IndexFunc(selected, func(x *project.Pipeline) bool { return x.Plan().Partitioned != nil })
	_, hasParam := params[plan.ParamPartition]
	switch hasRange := f.partition+f.from+f.to != ""; {
	case first < 0 && hasRange:
		return badInput(c, "none of the pipelines has partitions").WithHint("omit --partition, --from and --to")
	case first < 0:
		return nil
	case !hasRange || hasParam:
		return refuse("pipeline %s has partitions, so the run needs dates", selected[first].Name)
	case f.partition != "" && f.from+f.to != "" || f.partition == "" && (f.from == "" || f.to == ""):
		return refuse("name either one date or a range")
	}
	f.from, f.to = cmp.Or(f.partition, f.from), cmp.Or(f.partition, f.to)
	for _, date := range []string{f.from, f.to} {
		if _, err := time.Parse(time.DateOnly, date); err != nil {
			return refuse("%.40q is not a date", date)
		}
	}
	if f.to < f.from {
		return refuse("%s is before %s", f.to, f.from)
	}
	return nil
}

// maxProjectPartitions catches a mistyped year.
const maxProjectPartitions = 10_000

// runsOf returns the parameters of each run of a pipeline. It has one for each of its partitions that overlaps the dates.
func (f *projectRunFlags) runsOf(p *plan.Plan, params map[string]string) (runs []map[string]string, _ error) {
	if p.Stream != nil {
		return nil, nil
	}
	if err := defaultScheduledTime(p, params, nil); err != nil || p.Partitioned == nil {
		return []map[string]string{params}, err
	}
	calendar, err := p.Partitioned.Calendar()
	if err != nil {
		return nil, err
	}
	first, _, fromErr := calendar.Span(f.from)
	_, last, toErr := calendar.Span(f.to)
	if err := cmp.Or(fromErr, toErr); err != nil {
		return nil, err
	}
	for partition := range calendar.Overlapping(first.Start, last.End) {
		if len(runs) == maxProjectPartitions {
			return nil, errs.E(errs.Invalid, "", "the range has more than %d partitions", maxProjectPartitions).WithField("--to").WithHint("run a shorter range")
		}
		run := maps.Clone(params)
		run[plan.ParamPartition] = partition.Name
		runs = append(runs, run)
	}
	return runs, nil
}

func runTasks(c *cobra.Command, tasks []projectTask) error {
	form := outputForm(c)
	outcomes := []*pipelineOutcome{}
	failedAbove := map[*project.Pipeline]string{}
	var failures []string
	for _, t := range tasks {
		outcome := t.execute(failedAbove)
		outcomes = append(outcomes, outcome)
		if outcome.State == outcomeFailed {
			failures = append(failures, t.Name)
		}
		if form == "table" {
			outcome.print(c.OutOrStdout())
		}
		if err := c.Context().Err(); err != nil {
			return errs.Wrap("run project", err)
		}
	}
	var err error
	if form != "table" {
		err = writeJSON(c, form, outcomes)
	}
	if len(failures) > 0 {
		return errors.Join(errs.E(errs.Internal, "run project", "%s failed", strings.Join(failures, ", ")).WithHint("after the correction, continue with --select %s+", strings.Join(failures, "+,")), err)
	}
	return err
}

// execute records in failedAbove the failure that keeps the pipeline's tables from being current.
func (t *projectTask) execute(failedAbove map[*project.Pipeline]string) *pipelineOutcome {
	out := &pipelineOutcome{Pipeline: t.Name, State: outcomeSkipped, Rows: map[string]int64{}}
	for _, writer := range t.Upstream {
		if cause := failedAbove[writer]; cause != "" {
			failedAbove[t.Pipeline] = cause
			out.Reason = cause + " has failed"
			return out
		}
	}
	switch {
	case t.Plan().Stream != nil:
		out.Reason = "it is a streaming pipeline, which `runink run FILE` starts"
		return out
	case len(t.runs) == 0:
		out.Reason = "its first partition is " + t.Plan().Partitioned.Since
		return out
	}
	out.State = outcomeSucceeded
	for _, params := range t.runs {
		if err := t.run(params, out); err != nil {
			failedAbove[t.Pipeline] = t.Name
			out.State, out.Reason = outcomeFailed, cmp.Or(errorWithHint(err), "see the error above")
			if t.Plan().Partitioned != nil {
				out.Reason = "partition " + params[plan.ParamPartition] + ": " + out.Reason
			}
			break
		}
		if t.Plan().Partitioned != nil {
			out.Partitions = append(out.Partitions, params[plan.ParamPartition])
		}
	}
	return out
}

// addOutput counts the rows of an output under the name of its table, or else of its block.
func (o *pipelineOutcome) addOutput(p *plan.Plan, block string, rows int64) {
	b := p.Find(block)
	if b != nil && b.Kind == plan.KindSink {
		o.Rows[cmp.Or(b.ManagedTable(), block)] += rows
	} else if rows > 0 {
		o.Rows[block] += rows
	}
}

func (o *pipelineOutcome) print(w io.Writer) {
	var facts []string
	if len(o.Partitions) > 0 {
		facts = append(facts, plural(len(o.Partitions), "partition"))
	}
	for output, rows := range mapsx.Sorted(o.Rows) {
		facts = append(facts, fmt.Sprintf("%s to %s", plural(int(rows), "row"), output))
	}
	if o.Rejected > 0 {
		facts = append(facts, fmt.Sprint(o.Rejected, " rejected"))
	}
	if o.State != outcomeSucceeded {
		facts = append(facts, o.State+": "+o.Reason)
	}
	fmt.Fprintf(w, "%s: %s\n", o.Pipeline, cmp.Or(strings.Join(facts, ", "), o.State))
}
