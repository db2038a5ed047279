package main

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/lang/projectroot"
	"github.com/runink/runink/pipeline/project"
	"github.com/runink/runink/pipeline/project/projectfile"
)

func addTargetFlag(c *cobra.Command) {
	c.Flags().String("target", "", "target in the project's runink.yaml (default: the only one or, without a cluster, the first)")
}

// targetUse says whether a command may assume a target.
type targetUse bool

const (
	anyTarget    targetUse = false
	statedTarget targetUse = true // the command acts on a cluster, where a wrong guess does harm
)

// chooseTarget returns the name of the target that --target or --herd selects, or "" for the first.
func chooseTarget(c *cobra.Command, file *projectfile.File, use targetUse) (string, error) {
	name := c.Flag("target").Value.String()
	if name != "" {
		return name, nil
	}
	candidates := file.Targets
	if herd := c.Flag("herd"); herd != nil && herd.Changed {
		candidates = slicesx.Without(candidates, func(t *projectfile.Target) bool { return t.Herd != "" && t.Herd != herd.Value.String() })
		if len(candidates) == 0 {
			return "", badInput(c, "no target of project %s runs in herd %s", file.Name, herd.Value).WithField("--herd").
				WithHint("add one to %s, or use --target with one of: %s", projectroot.FileName, file.TargetNames())
		}
	}
	if len(candidates) > 1 && use == statedTarget {
		return "", badInput(c, "project %s has several targets", file.Name).WithField("--target").WithHint("choose one of: %s", file.TargetNames())
	}
	return candidates[0].Name, nil
}

// projectRootOf returns the directory of the project that a file or directory belongs to, or "".
func projectRootOf(path string) string {
	if fsx.IsDir(path) {
		return projectroot.Find(path)
	}
	return projectroot.Find(filepath.Dir(path))
}

// withUpstreamTables is withAnyTables for a file that may belong to a project.
func withUpstreamTables(ctx context.Context, c *cobra.Command, file string) context.Context {
	return compile.WithTableCatalog(ctx, func(local compile.TableCatalog) compile.TableCatalog {
		return project.Upstream(filepath.Dir(file), localThenClusterTables{local, clusterTables{c: c}})
	})
}

// isProjectDir reports whether path is the directory of a project, or one below it.
func isProjectDir(path string) bool { return fsx.IsDir(path) && projectroot.Find(path) != "" }

// useTarget makes the command compile a single file for the target of its flags.
func useTarget(c *cobra.Command, file string, use targetUse) error {
	if projectRootOf(file) == "" || filepath.Ext(file) != ".dsl" {
		if c.Flags().Changed("target") {
			return badInput(c, "%s is not a pipeline of a project", file).WithField("--target").
				WithHint("omit the flag, or put a %s in or above the pipeline's directory", projectroot.FileName)
		}
		return nil
	}
	o, err := locateProject(file)
	if err != nil {
		return err
	}
	if o.file == nil {
		return o.report(c)
	}
	name, err := chooseTarget(c, o.file, use)
	c.SetContext(compile.WithTarget(c.Context(), name))
	return err
}

// openedProject is a project, and the part of it that the command line names.
type openedProject struct {
	*project.Project // nil until load
	file             *projectfile.File
	diags            *lang.Diagnostics
	shownRoot        string // the project's directory, as a path that an editor can open from the working directory
	part             string // relative to the project's directory
}

// locateProject reads the runink.yaml above path. The result has no file if it has errors.
func locateProject(path string) (*openedProject, error) {
	root := projectRootOf(path)
	if root == "" {
		return nil, errs.E(errs.NotFound, "read project", "%s is not in a project", path).WithHint("create %s, with a line such as `name: shop`", filepath.Join(path, projectroot.FileName))
	}
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, errs.Wrap("read project", err)
	}
	part, partErr := filepath.Rel(root, absolute)
	up, upErr := filepath.Rel(absolute, root)
	o := &openedProject{diags: &lang.Diagnostics{}, shownRoot: filepath.Join(path, up), part: part}
	o.file = projectfile.Read(root, o.diags)
	return o, errs.Wrap("read project", cmp.Or(partErr, upErr))
}

func (o *openedProject) load(c *cobra.Command, use targetUse) error {
	target, err := chooseTarget(c, o.file, use)
	if err != nil {
		return err
	}
	if o.Project, err = project.Load(o.file, target); err != nil {
		return err
	}
	o.diags = o.Diags
	return nil
}

// openProject finds the pipelines of the project that path belongs to. It prints the errors of runink.yaml.
func openProject(c *cobra.Command, path string, use targetUse) (*openedProject, error) {
	o, err := locateProject(path)
	if err != nil {
		return nil, err
	}
	if o.file == nil {
		return nil, o.report(c)
	}
	return o, o.load(c, use)
}

// named returns the pipelines that the command line names.
func (o *openedProject) named() ([]*project.Pipeline, error) {
	found := o.Below(o.part)
	if len(found) == 0 {
		return nil, errs.E(errs.NotFound, "", "project %s has no pipelines in %s", o.Name, filepath.Join(o.shownRoot, o.part)).
			WithHint("add a .dsl file; a project ignores testdata, and names that start with . or _")
	}
	return found, nil
}

func (o *openedProject) shownFile() string { return filepath.Join(o.shownRoot, projectroot.FileName) }

func (o *openedProject) shownPath(x *project.Pipeline) string {
	return filepath.Join(o.shownRoot, x.Path)
}

// report prints the project's diagnostics, and returns clibase.ErrDiagnosed if they include errors.
func (o *openedProject) report(c *cobra.Command) error {
	clibase.PrintDiagnostics(c.ErrOrStderr(), o.shownFile(), o.diags)
	if !o.diags.HasErrors() {
		return nil
	}
	if blocked := o.countBlocked(); blocked > 0 {
		eprintf(c, "note: these errors keep %s downstream from being checked in full\n", plural(blocked, "pipeline"))
	}
	return clibase.ErrDiagnosed
}

func (o *openedProject) countBlocked() (n int) {
	if o.Project == nil {
		return 0
	}
	for _, x := range o.Pipelines {
		if x.Result == nil && !x.HasErrors && len(x.Upstream) > 0 {
			n++
		}
	}
	return n
}

// anyTables is withAnyTables for a project.
func (o *openedProject) anyTables(c *cobra.Command) compile.TableCatalog {
	return withFallback{localThenClusterTables{compile.LocalTables(o.Root), clusterTables{c: c}}, o.Target.Fallback}
}

// compileInCluster compiles all pipelines against the tables of the target's herd, and then of fallback, which may be empty.
func (o *openedProject) compileInCluster(c *cobra.Command, api *apiclient.Client, fallback string) error {
	ctx := c.Context()
	err := o.Compile(ctx, o.Pipelines, project.Options{ForCluster: true, ChecksWrites: true, Existing: withFallback{herdTables{clusterTables{api: api}}, fallback}})
	for _, x := range o.Pipelines {
		if x.Result != nil && x.Result.LocalOnly() {
			o.Report(x, x.Pos, 1, "the pipeline uses standard input or output, which a cluster does not have").
				WithHint("use a file or a table, or start the name of the .dsl file with _ to leave it out of the project")
		}
	}
	return err
}

// herdTables lists the tables without the short timeout of clusterTables, because a project needs the list.
type herdTables struct{ clusterTables }

func (t herdTables) Names(ctx context.Context, herd string) (names []string, _ error) {
	resp, err := v1.NewTableServiceClient(t.api).List(ctx, &v1.ListTablesRequest{Herd: herd})
	for _, found := range resp.GetTables() {
		names = append(names, found.Name)
	}
	return names, err
}

// dialTarget connects to the cluster, and checks that it has the target's herd.
func (o *openedProject) dialTarget(c *cobra.Command) (*apiclient.Client, error) {
	if o.Target.Herd == "" {
		return nil, badInput(c, "the target names no herd").At(o.shownFile()).WithHint("add one, as in `targets: {dev: {herd: dev}}`")
	}
	if herd := c.Flag("herd"); herd != nil && herd.Changed && herd.Value.String() != o.Target.Herd {
		return nil, badUsage(c, "target %s runs in herd %s, so omit --herd", o.Target.Name, o.Target.Herd)
	}
	api, err := dialAPI(c)
	if err != nil {
		return nil, err
	}
	_, err = v1.NewHerdServiceClient(api).Get(c.Context(), &v1.GetHerdRequest{Name: o.Target.Herd})
	if err == nil {
		return api, nil
	}
	api.Close()
	if errors.Is(err, errs.NotFound) {
		return nil, errs.E(errs.NotFound, c.CommandPath(), "herd %q of target %s not found", o.Target.Herd, o.Target.Name).At(o.shownFile()).
			WithHint("check the cluster with `runink context list`; an operator can create the herd with `runink herd put %s`", o.Target.Herd)
	}
	return nil, err
}

// rejectFlags refuses the flags that apply only to a single pipeline.
func rejectFlags(c *cobra.Command, names string) error {
	for name := range strings.FieldsSeq(names) {
		if c.Flags().Changed(name) {
			return badUsage(c, "--%s applies to one pipeline, and not to a project", name)
		}
	}
	return nil
}

// declaredParams returns the values of those parameters that a pipeline has.
func declaredParams(p *plan.Plan, values map[string]string) map[string]string {
	declared := map[string]string{}
	for _, d := range p.Params {
		if value, ok := values[d.Name]; ok {
			declared[d.Name] = value
		}
	}
	return declared
}

// checkParamsUsed refuses a parameter that none of the pipelines has.
func checkParamsUsed(c *cobra.Command, pipelines []*project.Pipeline, values map[string]string) error {
	for name := range values {
		isDeclared := func(x *project.Pipeline) bool {
			_, ok := declaredParams(x.Plan(), values)[name]
			return ok
		}
		if !slices.ContainsFunc(pipelines, isDeclared) {
			return badInput(c, "none of the pipelines has a parameter %q", name).WithField("--param").WithHint("omit it; a variable of the project changes with --target")
		}
	}
	return nil
}

// usedSecrets returns those values of --secret that a pipeline uses.
func usedSecrets(p *plan.Plan, flags []string) []string {
	return slicesx.Without(flags, func(flag string) bool {
		path, _, _ := strings.Cut(flag, "=")
		return !slices.ContainsFunc(p.AllSecrets(), func(x plan.Secret) bool { return x.Path == path })
	})
}
