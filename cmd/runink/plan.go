package main

import (
	"cmp"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/lang/projectroot"
	"github.com/runink/runink/pipeline/llm"
)

func newPlanCmd() *cobra.Command {
	var archs []string
	c := &cobra.Command{
		Use:   "plan FILE.dsl|DIR",
		Short: "Show a pipeline's execution plan, or what applying a project would change",
		Long: `Compile a pipeline and show how it will run, without running it: which blocks are fused into each slice,
which edges cross slices, what each slice requires from its node, where rejected rows go, and which
optimisations the planner applies. A slice without memory= may show a memory range; it gets the upper
limit if the run's inputs are large, and more from 256 MiB of input. Such a run is also divided into the
tasks of the stages shown, and adds stages that partition its data as needed.

With the DIR of a project, list the pipelines that "runink apply" would add (+), change (~) and remove (-) in
the target's herd, and the pipelines and columns downstream that a change breaks. Nothing is uploaded.`,
		Example: `  runink plan flights.dsl
  runink plan -o json flights.dsl | jq '.[0].slices'
  runink plan . --target prod`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if isProjectDir(args[0]) {
				return planProject(c, args[0], archs)
			}
			if archs != nil {
				return badUsage(c, "--arch applies only to the directory of a project")
			}
			if err := useTarget(c, args[0], anyTarget); err != nil {
				return err
			}
			form := outputForm(c)
			r, err := plansOfNextRun(c, args[0])
			if err != nil {
				return err
			}
			warnOfChanges(c, r.Plans)
			if form != "table" {
				return writeJSON(c, form, r.Plans)
			}
			for i, p := range r.Plans {
				if i > 0 {
					fmt.Fprintln(c.OutOrStdout())
				}
				if err := printPlan(c.OutOrStdout(), p.Scaled(nil), r.Dir); err != nil {
					return err
				}
				if err := printChanges(c, c.OutOrStdout(), p); err != nil {
					return err
				}
			}
			return nil
		},
	}
	addOutputFlag(c)
	addCatalogFlags(c)
	addStateFlags(c)
	addTargetFlag(c)
	addArchFlag(c, &archs)
	return c
}

func printPlan(w io.Writer, p *plan.Plan, dir string) error {
	title := []string{p.Name}
	for _, t := range []string{p.Feature, p.Scenario} {
		if t != "" {
			title = append(title, t)
		}
	}
	fmt.Fprintln(w, strings.Join(title, ": "))
	runner := "the built-in engine (built-in steps only)"
	if p.Native {
		runner = "its own binary (Go steps)"
	}
	fmt.Fprintf(w, "herd %s, %s, run by %s\n", orDash(p.Herd), plural(len(p.Regions), "region"), runner)
	if p.Stream != nil {
		fmt.Fprintf(w, "streaming, with a checkpoint every %s\n", p.Stream.CheckpointInterval)
	}
	printTriggers(w, p, dir)
	for _, prm := range p.Params {
		if p.Partitioned != nil && slices.Contains(plan.PartitionParams, prm.Name) {
			continue
		}
		value := "required"
		if prm.DefaultsToNow() {
			value = "by default the time of submission"
		} else if !prm.Required {
			value = "default " + prm.Default
		}
		fmt.Fprintf(w, "parameter %s %s, %s\n", prm.Name, prm.Type, value)
	}
	for _, s := range p.Slices {
		if s.Copy > 0 {
			continue
		}
		for _, x := range s.Secrets {
			fmt.Fprintf(w, "secret %s %s, in slice %s only\n", x.Path, secretForm(x), s.Name)
		}
	}
	for _, b := range p.Blocks {
		if len(b.Audiences) > 0 {
			fmt.Fprintf(w, "%s %s gets tokens for %s\n", b.Kind, b.Name, strings.Join(b.Audiences, ", "))
		}
		if audience := b.ConnectorAudience(); audience != "" {
			fmt.Fprintf(w, "%s %s gets tokens for %s\n", b.Kind, b.Name, audience)
		}
		if len(b.Egress) > 0 {
			fmt.Fprintf(w, "%s %s connects to %s\n", b.Kind, b.Name, strings.Join(b.Egress, ", "))
		}
		printGovernance(w, &b)
		printRange(w, &b)
		var facts []string
		if b.ReceivesPushes() {
			facts = append(facts, "receives rows by HTTP")
		} else if b.Connector != nil {
			facts = append(facts, "connects to "+strings.Join(b.Connector.Hosts, ", "))
		}
		if text := deliveryGuarantee(&b); text != "" {
			facts = append(facts, text)
		}
		if len(facts) > 0 {
			fmt.Fprintf(w, "%s %s %s\n", b.Kind, b.Name, strings.Join(facts, ", "))
		}
		if p.Stream != nil && p.Stream.Scales[b.Name].Max > 0 {
			fmt.Fprintf(w, "step %s autoscales up to %d slices when lag grows\n", b.Name, p.Stream.Scales[b.Name].Max)
		}
		if state := p.StateOf(&b); state != nil && b.IsStreaming() {
			fmt.Fprintf(w, "%s %s has state: %s\n", b.Kind, b.Name, state.Shape)
		}
	}
	notes, err := engine.Notes(p, dir, formats.All)
	if err != nil {
		return err
	}
	for _, b := range p.Blocks {
		for _, note := range notes[b.Name] {
			fmt.Fprintf(w, "%s %s %s\n", b.Kind, b.Name, note)
		}
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "\nSLICE\tREGION\tCPU\tMEMORY\tPLACEMENT\tBLOCKS")
	groups := p.ProcessGroups()
	for i, s := range p.Slices {
		if s.Copy > 0 {
			continue
		}
		name, region, sharesWith := s.Name, fmt.Sprint(s.Region), ""
		if s.Copies > 1 {
			name = fmt.Sprintf("%s (%d copies)", name, s.Copies)
			if last := p.Slices[i+s.Copies-1].Region; last != s.Region {
				region += fmt.Sprint(" to ", last)
			}
		}
		if groups[i] > 0 {
			sharesWith = p.Slices[slices.Index(groups, groups[i])].Name
		}
		memory := planMemory(plan.Requires{Memory: p.BaseMemory(&s)})
		if extra := admission.ExtraMemory(p, &s); extra > 0 {
			memory += " to " + planMemory(plan.Requires{Memory: p.BaseMemory(&s) + extra})
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", name, region, planCPU(s.Requires), memory, slicePlacement(s, sharesWith), strings.Join(s.Blocks, ", "))
	}
	if err := printPlannedStages(t, p, dir); err != nil {
		return err
	}
	fmt.Fprintln(t, "\nBLOCK\tKIND\tREADS\tMAKES\tREJECTS\tWHAT")
	for _, b := range p.Blocks {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", b.Name, blockKind(b), blockReads(p, b), orDash(b.Out), blockRejects(p, b), orDash(blockPurpose(b)))
	}
	fmt.Fprintln(t, "\nEDGE\tFROM\tTO\tCARRIES\tWAY")
	for _, e := range p.Edges {
		if e.CarriesDeadLetters() {
			continue // shown with the block
		}
		transport := "in memory"
		switch {
		case e.Spread == plan.SpreadKey:
			transport = "between slices, by " + strings.Join(p.SpreadBy(p.Find(e.To), e.Input), ", ")
		case e.Spread == plan.SpreadAll:
			transport = "between slices, broadcast"
		case e.Spread == plan.SpreadEven:
			transport = "between slices, evenly"
		case e.Remote:
			transport = "between slices"
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\n", e.ID, e.From, e.To, e.Schema, transport)
	}
	return t.Flush()
}

// printTriggers prints what starts the runs of a pipeline in dir, and what its partitions are.
func printTriggers(w io.Writer, p *plan.Plan, dir string) {
	command := "runink schedule add " + p.Source
	if projectroot.Find(dir) != "" {
		command = "runink apply"
	}
	if s := p.Schedule; s != nil && s.Times != "" {
		fmt.Fprintf(w, "runs at %s (%s) once scheduled with: %s\n", s.Times, cmp.Or(s.Zone, "UTC"), command)
	}
	if s := p.Schedule; s != nil && len(s.On) > 0 {
		fmt.Fprintf(w, "runs after each change of %s once scheduled with: %s\n", strings.Join(s.On, ", "), command)
	}
	if partitioning := p.Partitioned; partitioning != nil {
		fmt.Fprintf(w, "partitioned %s, since %s", partitioning, partitioning.Since)
		if partitioning.Lookback > 0 {
			fmt.Fprintf(w, "; each scheduled time repeats the last %d", partitioning.Lookback)
		}
		fmt.Fprintf(w, "\nparameter %s string, required; it sets %s\n", plan.ParamPartition, strings.Join(plan.PartitionParams[1:], ", "))
	}
}

// printRange prints the rows that a source is limited to, or that a sink replaces.
func printRange(w io.Writer, b *plan.Block) {
	if b.Range == nil {
		return
	}
	verb, upTo := "needs only", "<"
	if b.Kind == plan.KindSink {
		verb = "replaces"
	}
	if b.Range.IncludesTo {
		upTo = "<="
	}
	from, to := b.Range.From, b.Range.To
	if !b.Range.IsConstant() {
		from, to = "${"+from+"}", "${"+to+"}"
	}
	fmt.Fprintf(w, "%s %s %s the rows with %s <= %s %s %s\n", b.Kind, b.Name, verb, from, b.Range.Column, upTo, to)
}

// printPlannedStages prints how a batch pipeline is divided if its input is large.
func printPlannedStages(t io.Writer, p *plan.Plan, dir string) error {
	if p.Stream != nil {
		return nil
	}
	stages, unsplittable, err := engine.PlannedStages(p, dir, formats.All)
	if err != nil {
		return err
	}
	if unsplittable != "" {
		fmt.Fprintf(t, "\nA large run is not divided into tasks, because %s.\n", unsplittable)
		return nil
	}
	fmt.Fprintln(t, "\nSTAGE\tREADS\tSTEPS\tWRITES TO\tTASKS OF A LARGE RUN")
	for i, s := range stages {
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\n", i+1, s.Input, orDash(strings.Join(s.Steps, ", ")), orDash(strings.Join(s.Ends, ", ")), s.Division)
	}
	return nil
}

// printGovernance prints what a block sends to a model, what it masks, and its quality rules.
func printGovernance(w io.Writer, b *plan.Block) {
	if b.UsesLLM() {
		l := b.Step.LLM
		fmt.Fprintf(w, "step %s sends %s to %s:%s, with the prompt %s (%s) and %s\n", b.Name, strings.Join(l.Input, ", "), l.Provider, l.Model,
			l.PromptFile, llm.PromptReference(l.Prompt), cmp.Or(l.Budget, "no")+" budget")
		if l.BudgetPeriod > 0 {
			fmt.Fprintf(w, "step %s gets that budget every %s, and waits when it is used up\n", b.Name, l.BudgetPeriod)
		}
		if len(l.AllowPII) > 0 {
			fmt.Fprintf(w, "step %s may send personal data: %s\n", b.Name, strings.Join(l.AllowPII, ", "))
		}
	}
	if b.IsExternal() {
		x := b.Step.External
		fmt.Fprintf(w, "step %s sends %s to %s; files: %d; system: %s\n", b.Name, strings.Join(x.Input, ", "),
			cmp.Or(x.Script, strings.Join(x.Command, " ")), len(x.Files), cmp.Or(x.System, "none"))
	}
	if b.Mask {
		fmt.Fprintf(w, "sink %s masks its pii columns\n", b.Name)
	}
	for _, q := range b.Quality {
		if q.Metric == plan.MetricValue {
			continue
		}
		consequence := "the run gets a warning"
		if q.Blocking {
			consequence = "nothing is published"
		}
		fmt.Fprintf(w, "rule %s of %s must be %s, or %s\n", q.Name, b.Name, quality.FormatExpected(q.Operator, q.Limits, q.Unit), consequence)
	}
}

// secretForm describes how a step receives a secret.
func secretForm(x plan.Secret) string {
	switch {
	case x.Auth:
		return "for its connector or model"
	case x.Env != "":
		return "as environment variable " + x.Env
	case x.File != "":
		return "as file " + x.File
	}
	return "through its context"
}

func orDash(s string) string { return cmp.Or(s, "-") }

func planCPU(r plan.Requires) string {
	m := cmp.Or(r.MilliCPU, plan.DefaultMilliCPU)
	return fmt.Sprintf("%.3g", float64(m)/1000)
}

func planMemory(r plan.Requires) string {
	b := cmp.Or(r.Memory, plan.DefaultMemory)
	if b%(1<<30) == 0 {
		return fmt.Sprintf("%dGi", b>>30)
	}
	return fmt.Sprintf("%.5gMi", float64(b)/(1<<20))
}

// slicePlacement describes where a slice runs. process is the first of the slices with which it shares a process on
// each node, or "".
func slicePlacement(s plan.Slice, process string) string {
	var out []string
	if process != "" {
		out = append(out, "shared process "+process)
	}
	if s.Affinity.SpreadNode {
		out = append(out, "alone on its node")
	}
	if l := s.Affinity.Label; l != "" {
		out = append(out, "label "+l)
	}
	for _, l := range s.Requires.Labels {
		out = append(out, "label "+l)
	}
	if d := s.Affinity.Domain; d != "" {
		out = append(out, "same "+d)
	}
	for _, c := range s.Affinity.ColocateWith {
		out = append(out, "with "+c)
	}
	if r := s.Requires; r.GPUs > 0 {
		out = append(out, fmt.Sprint("gpu ", strings.TrimPrefix(r.GPUType+":", ":"), r.GPUs))
	}
	if s.Requires.Disk > 0 {
		out = append(out, "disk "+planMemory(plan.Requires{Memory: s.Requires.Disk}))
	}
	if s.Requires.TimeSec > 0 {
		out = append(out, fmt.Sprintf("at most %ds", s.Requires.TimeSec))
	}
	return orDash(strings.Join(out, ", "))
}

func blockPurpose(b plan.Block) string {
	if b.Expressions() != "" {
		return clibase.ShortLine(b.Prose)
	}
	return cmp.Or(b.Description(), clibase.ShortLine(b.QueryText()), b.Reason)
}

func blockKind(b plan.Block) string {
	if b.Step == nil {
		return string(b.Kind)
	}
	if b.Step.Func != "" {
		return string(b.Step.Kind) + " (Go)"
	}
	return string(b.Step.Kind)
}

func blockReads(p *plan.Plan, b plan.Block) string {
	if b.Kind == plan.KindSource {
		return b.URI
	}
	var in []string
	for _, e := range p.Edges {
		if e.To != b.Name || e.CarriesDeadLetters() {
			continue
		}
		s := e.From
		switch {
		case e.Otherwise:
			s += " otherwise"
		case e.When != "":
			s += " when " + asWritten(p, e.When)
		}
		in = append(in, s)
	}
	if b.Kind.Output() {
		in = append(in, "into "+b.URI)
	}
	return strings.Join(in, ", ")
}

// asWritten formats a plan expression in .dsl syntax, in which a parameter is written as ${name}.
func asWritten(p *plan.Plan, expr string) string {
	return paramReference.ReplaceAllStringFunc(expr, func(v string) string {
		if slices.ContainsFunc(p.Params, func(d plan.Param) bool { return d.Name == v[1:] }) {
			return "${" + v[1:] + "}"
		}
		return v
	})
}

var paramReference = regexp.MustCompile(`\$\w+`)

func blockRejects(p *plan.Plan, b plan.Block) string {
	var to []string
	for _, e := range p.Edges {
		if e.From == b.Name && e.Port != "" && !slices.Contains(to, e.To) {
			to = append(to, e.To)
		}
	}
	if len(to) == 0 {
		return orDash(b.OnError)
	}
	return "to " + strings.Join(to, ", ")
}
