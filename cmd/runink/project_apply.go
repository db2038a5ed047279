package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/project"
)

func newApplyCmd() *cobra.Command {
	req := &v1.ApplyProjectRequest{}
	var archs []string
	c := &cobra.Command{
		Use:   "apply DIR",
		Short: "Deploy a project: replace all of its pipelines in a herd at once",
		Long: `Compile the project in DIR, upload its pipelines with their input files, and replace the project's schedules in
the target's herd. Either all of them change, or none. "runink plan DIR" shows the changes beforehand.

The schedule of a deleted pipeline is removed, and its tables are kept. A pipeline that changes does not run
again by itself; use "runink backfill" or "runink run DIR". To roll back, apply an older checkout.`,
		Example: "  runink apply . --target prod\n  runink apply . --target prod --expect 12 --allow-breaking",
		Args:    exactArgs(1, "the project's DIR"),
		RunE: func(c *cobra.Command, args []string) error {
			d, err := openDeployment(c, args[0], archs)
			if err != nil {
				return err
			}
			defer d.api.Close()
			return d.apply(req)
		},
	}
	addClientFlags(c)
	addOutputFlag(c)
	addTargetFlag(c)
	addArchFlag(c, &archs)
	c.Flags().BoolVar(&req.AllowBreaking, "allow-breaking", false, "apply even if a column is removed or changes its type, or a pipeline loses its state")
	c.Flags().Int64Var(&req.Revision, "expect", 0, "apply only if the project is still at this `REVISION`, which plan prints")
	return c
}

// deployment is a project that has been compiled for the herd of its target.
type deployment struct {
	*openedProject
	c     *cobra.Command
	api   *apiclient.Client
	archs []string
	// current has been read before the compilation, so that an apply during it counts as concurrent.
	current *v1.Project
}

// openDeployment does not print the errors of the pipelines. The caller must close the result's connection.
func openDeployment(c *cobra.Command, dir string, archs []string) (*deployment, error) {
	o, err := openProject(c, dir, statedTarget)
	if err != nil {
		return nil, err
	}
	if o.part != "." {
		return nil, badInput(c, "%s is only a part of project %s, which is deployed as a whole", dir, o.Name).WithHint("name the directory %s", o.shownRoot)
	}
	d := &deployment{openedProject: o, c: c, archs: archs}
	if d.api, err = o.dialTarget(c); err != nil {
		return nil, err
	}
	d.current, err = d.schedules().GetProject(c.Context(), &v1.GetProjectRequest{Herd: o.Target.Herd, Name: o.Name})
	if err == nil {
		err = o.compileInCluster(c, d.api, "")
	}
	if err != nil {
		d.api.Close()
		return nil, err
	}
	return d, nil
}

func (d *deployment) schedules() v1.ScheduleServiceClient { return v1.NewScheduleServiceClient(d.api) }

// planProject prints what an apply would change. It does so even if the project has errors, to name what they break.
func planProject(c *cobra.Command, dir string, archs []string) error {
	if err := rejectFlags(c, "state offline"); err != nil {
		return err
	}
	d, err := openDeployment(c, dir, archs)
	if err != nil {
		return err
	}
	defer d.api.Close()
	up := newUploader(d.api, d.Target.Herd, c.ErrOrStderr())
	up.isDryRun = true
	proposal, err := d.propose(d.findInputs(), up)
	if err != nil {
		return err
	}
	changes, err := d.changesOf(proposal)
	if err != nil {
		return cmp.Or(d.report(c), err)
	}
	diagnosed := d.report(c)
	err = emit(c, changes, func(w io.Writer) {
		printProjectChanges(w, changes.Changes)
		summary := countChanges(changes.Changes)
		if diagnosed != nil {
			summary = "the errors above must be corrected first"
		}
		fmt.Fprintf(w, "%s; %s\n", describeProject(d.current), summary)
	})
	return cmp.Or(err, diagnosed, firstConflict(changes.Changes))
}

// changesOf asks the cluster what a proposal changes. The cluster does not compile SQL, so the broken views are found here.
func (d *deployment) changesOf(proposal *v1.PlanProjectRequest) (*v1.ProjectPlan, error) {
	resp, err := d.schedules().PlanProject(d.c.Context(), proposal)
	for _, change := range resp.GetChanges() {
		i := slices.IndexFunc(d.Pipelines, func(x *project.Pipeline) bool { return x.Name == change.Pipeline })
		if !change.Breaking || i < 0 || d.Pipelines[i].Result == nil {
			continue
		}
		p, written := d.Pipelines[i].Plan(), map[string]*table.Info{}
		for k := range p.Blocks {
			if sink := &p.Blocks[k]; sink.Kind == plan.KindSink && sink.ManagedTable() != "" {
				written[sink.ManagedTable()] = &table.Info{Schema: table.SchemaOf(p, sink, p.MaskedColumns(sink, false))}
			}
		}
		broken, err := viewsBrokenBy(d.c, d.api, d.Target.Herd, written)
		if err != nil {
			return nil, err
		}
		change.Breaks = append(change.Breaks, broken...)
	}
	return resp, err
}

func firstConflict(changes []*v1.ProjectChange) error {
	for _, change := range changes {
		if change.Conflict != "" {
			return errs.E(errs.Conflict, "plan project", "%s cannot be applied", change.Pipeline)
		}
	}
	return nil
}

func (d *deployment) apply(req *v1.ApplyProjectRequest) error {
	c := d.c
	inputs := d.findInputs()
	if err := d.report(c); err != nil {
		return err
	}
	commit := gitCommit(c.Context(), d.Root)
	proposal, err := d.propose(inputs, newUploader(d.api, d.Target.Herd, c.ErrOrStderr()))
	if err != nil {
		return err
	}
	changes, err := d.changesOf(proposal)
	if err != nil {
		return err
	}
	if outputForm(c) == "table" {
		if err := emit(c, changes, func(w io.Writer) { printProjectChanges(w, changes.Changes) }); err != nil {
			return err
		}
	}
	if !c.Flags().Changed("expect") {
		req.Revision = d.current.Revision
	}
	req.Herd, req.Name = proposal.Herd, proposal.Name
	req.Settings, req.Pipelines = proposal.Settings, proposal.Pipelines
	req.Commit = commit
	applied, err := d.schedules().ApplyProject(c.Context(), req)
	if err != nil {
		return err
	}
	for _, w := range applied.Warnings {
		eprintf(c, "warning: %s\n", sanitize(w))
	}
	return emitf(c, applied, "%s; %s\n", describeProject(applied), countChanges(changes.Changes))
}

// findInputs returns the files of the pipelines that run by themselves, and reports the pipelines that cannot.
func (d *deployment) findInputs() map[*project.Pipeline][]source {
	inputs := map[*project.Pipeline][]source{}
	for _, x := range d.Pipelines {
		if x.Result == nil || x.Plan().Schedule == nil && x.Plan().Partitioned == nil {
			continue
		}
		sources, hint, err := scheduledInputs(x)
		if cause, ok := errors.AsType[*errs.Error](err); ok {
			err = cause.Err
		}
		if err != nil {
			d.Report(x, x.Pos, 1, "the pipeline cannot be scheduled: %v", err).WithHint("%s", hint)
		}
		inputs[x] = sources
	}
	return inputs
}

func scheduledInputs(x *project.Pipeline) (_ []source, hint string, _ error) {
	p, params := x.Plan(), map[string]string{}
	if err := adaptForSchedule(p, params, nil); err != nil {
		return nil, "read from a table, or from an external system such as s3://", err
	}
	values, err := clibase.ResolveParams(p, params)
	if err != nil {
		return nil, "give the parameter a default=, which may be a variable of the project", err
	}
	sources, err := sourceFiles(p, x.Result.Dir, values, nil, false)
	return sources, "add the file, of which the cluster keeps a copy", err
}

// propose builds the pipelines that compile, and passes their bundles and inputs to up.
func (d *deployment) propose(inputs map[*project.Pipeline][]source, up *uploader) (*v1.PlanProjectRequest, error) {
	req := &v1.PlanProjectRequest{Herd: d.Target.Herd, Name: d.Name, Settings: &v1.ProjectSettings{Account: d.Target.Account, Paused: d.Target.Paused}}
	isNamed := map[string]bool{}
	for _, x := range d.Pipelines {
		if isNamed[x.Name] { // It has been reported.
			continue
		}
		isNamed[x.Name] = true
		proposed := &v1.ProjectPipeline{Name: x.Name, HasErrors: x.HasErrors}
		req.Pipelines = append(req.Pipelines, proposed)
		if x.Result != nil && !x.HasErrors {
			if err := d.build(x, inputs[x], up, proposed); err != nil {
				return nil, errs.Wrap(d.shownPath(x), err)
			}
			continue
		}
		for _, w := range x.Writes {
			proposed.Writes = append(proposed.Writes, &v1.ProjectTable{Name: w.Table})
		}
	}
	return req, nil
}

func (d *deployment) build(x *project.Pipeline, sources []source, up *uploader, to *v1.ProjectPipeline) error {
	ctx, p := d.c.Context(), x.Plan()
	b, err := temporaryBundle(func(out string) (*builtBundle, error) {
		return buildPlan(ctx, d.c.ErrOrStderr(), x.Result, p, out, d.archs)
	})
	if err != nil {
		return err
	}
	defer b.close()
	if to.BundleDigest, _, err = up.file(ctx, x.Name, b.path); err != nil {
		return err
	}
	if to.Inputs, err = up.packages(ctx, p, x.Result.Dir); err != nil {
		return err
	}
	for _, s := range sources {
		in, err := up.input(ctx, s)
		if err != nil {
			return err
		}
		to.Inputs = append(to.Inputs, in)
	}
	for i := range p.Blocks {
		if sink := &p.Blocks[i]; sink.Kind == plan.KindSink && sink.ManagedTable() != "" {
			d := table.DescribeSink(p, sink)
			to.Writes = append(to.Writes, &v1.ProjectTable{Name: sink.ManagedTable(), Columns: d.Types, Pii: d.Marks, Layout: d.Layout})
		}
	}
	to.Partitioning = p.Partitioned.String()
	return nil
}

// gitCommit returns the commit that dir has checked out, with "-dirty" if files below dir differ from it. It returns "" if git
// cannot tell, which the output of apply shows.
func gitCommit(ctx context.Context, dir string) string {
	head, err := exec.CommandContext(ctx, "git", "-C", dir, "rev-parse", "--verify", "HEAD").Output()
	if err != nil {
		return ""
	}
	commit := strings.TrimSpace(string(head))
	status, err := exec.CommandContext(ctx, "git", "--no-optional-locks", "-C", dir, "status", "--porcelain", "--", ".", ":!.runink").Output()
	if err != nil || len(status) > 0 {
		return commit + dirtySuffix
	}
	return commit
}
