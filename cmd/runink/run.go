package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/template"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/infer"
)

// runFlags holds the flags of `runink run`.
type runFlags struct {
	herd       string
	params     []string
	inputs     []string
	secrets    []string
	scenario   string
	archs      []string
	requestID  string
	idFile     string
	taskSize   string
	wait       bool
	local      bool
	watch      bool
	dryRun     bool
	reread     bool
	usage      bool
	scheduling schedulingFlags
	stream     streamFlags
	project    projectRunFlags
}

// runKind is what `runink run` runs.
type runKind int

const (
	pipelineKind runKind = iota
	projectKind
	programKind
)

func kindOfPath(path string) runKind {
	if fsx.IsDir(path) {
		return projectKind
	}
	return pipelineKind
}

func newRunCmd() *cobra.Command {
	var f runFlags
	var program programFlags
	c := &cobra.Command{
		Use:   "run FILE.dsl|FILE.bundle|DIR | -- PROGRAM [ARGUMENT]...",
		Short: "Run a pipeline or program on the cluster, or a pipeline locally",
		Long: `Build a pipeline (or use a bundle from "runink build"), upload it with its inputs, and submit it. A file://
source reads the file at its URI, relative to the pipeline's directory, unless --input overrides it.
With --wait, follow the run until it finishes, and exit with 1 if it did not succeed.

With --local, run the pipeline on this machine without uploading anything. Sinks are written to their
URIs, relative to the pipeline's directory. Each secret is read from the first of these that is set:
--secret PATH=@FILE; the environment variable RUNINK_SECRET_ followed by the path in upper case
(RUNINK_SECRET_WAREHOUSE_PASSWORD for warehouse/password); the variable named in its @secret.

With DIR, run the pipelines of a project one at a time, each after those whose tables it reads, and wait for
them. Partitioned pipelines run for the date of --partition, or from --from to --to.

With -- PROGRAM, run the program as a batch job in a shared directory and print the job ID. With --wait,
show the program's output instead, and exit with its exit code.`,
		Example: `  runink run flights.dsl --herd analytics --wait
  runink run flights.dsl --param min_delay=30 --input airports=/data/airports.csv
  runink run flights.dsl --qos normal --time 30m
  runink run --local flights.dsl --input airports=/data/airports.csv
  runink run . --select trips+ --from 2026-03-02 --to 2026-03-08 --target dev
  runink run --cpus 2 --mem 1Gi --time 10m --nodes 2 -- ./train --epochs 3`,
		Args: func(c *cobra.Command, args []string) error {
			if c.ArgsLenAtDash() == 0 && len(args) > 0 {
				return checkRunFlags(c, programKind, false)
			}
			if err := exactArgs(1, "one FILE.dsl, FILE.bundle or DIR, or -- PROGRAM")(c, args); err != nil {
				return err
			}
			return checkRunFlags(c, kindOfPath(args[0]), f.local)
		},
		RunE: func(c *cobra.Command, args []string) error {
			f.scheduling.timeLimit = program.timeLimit
			if c.ArgsLenAtDash() == 0 {
				return runProgram(c, args, f, &program)
			}
			if kindOfPath(args[0]) == projectKind {
				f.project.partition = program.partition
				return runProject(c, args[0], f)
			}
			if err := useTarget(c, args[0], targetUse(!f.local)); err != nil {
				return err
			}
			if f.local {
				return startLocal(c, args[0], f)
			}
			if f.watch {
				return badUsage(c, "--watch requires --local; use --wait to follow a run on the cluster")
			}
			if len(f.secrets) > 0 {
				return badInput(c, "this flag requires --local, because cluster runs use the herd's secrets").WithField("--secret").
					WithHint("store the secret with: runink secret put --herd HERD PATH < FILE")
			}
			api, err := dialAPI(c)
			if e, ok := errors.AsType[*errs.Error](err); ok && e.Field == "--context" {
				return e.WithHint("%s; to run without a cluster: runink run --local %s", e.Hint, args[0])
			}
			if err != nil {
				return err
			}
			defer api.Close()
			return runRemote(c, api, args[0], f)
		},
	}
	addClientFlags(c)
	addOutputFlag(c)
	program.add(c)
	f.scheduling.add(c)
	f.stream.add(c)
	f.project.add(c)
	addTargetFlag(c)
	c.Flags().StringVar(&f.scheduling.dependency, "dependency", "", "runs or jobs to wait for, in sbatch syntax, such as afterok:ID")
	fl := c.Flags()
	fl.StringVar(&f.herd, "herd", "", "herd to run in (default: the pipeline's @herd)")
	fl.StringArrayVarP(&f.params, "param", "p", nil, "pipeline parameter, as NAME=VALUE (repeatable)")
	fl.StringArrayVarP(&f.inputs, "input", "i", nil, "input file for a source, as SOURCE=FILE (repeatable)")
	fl.StringArrayVar(&f.secrets, "secret", nil, "secret value for a --local run, as PATH=@FILE (repeatable)")
	addArchFlag(c, &f.archs)
	fl.StringVar(&f.scenario, "scenario", "", "scenario to run, if the file has more than one")
	fl.StringVar(&f.requestID, "request-id", "", "idempotency key: the same request ID returns the same run")
	fl.StringVar(&f.idFile, "id-file", "", "file to write the run ID to")
	fl.StringVar(&f.taskSize, "task-size", "", "input that one task of a batch run reads, at least 4Ki; an input of eight tasks or more uses several nodes (default 32Mi)")
	fl.BoolVarP(&f.wait, "wait", "w", false, "follow the run until it finishes")
	fl.BoolVar(&f.local, "local", false, "run the pipeline on this machine")
	fl.BoolVar(&f.watch, "watch", false, "run again whenever the pipeline's code is saved (with --local)")
	fl.BoolVar(&f.usage, "usage", false, "show each block's time, memory and spilled bytes, even for a small local run or after a successful --wait")
	fl.BoolVar(&f.reread, "reread", false, "ignore saved positions: read resume=true sources in full, and restart follow=true sources")
	fl.BoolVar(&f.dryRun, "dry-run", false, "show where the run would be placed without submitting it")
	return c
}

// parseTaskSize parses the value of --task-size. It returns 0 if the flag is not set.
func parseTaskSize(c *cobra.Command, text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	size, err := units.ParseSize(text)
	if err != nil || size < 4<<10 || size > 1<<40 {
		return 0, badUsage(c, "--task-size must be a size from 4Ki to 1Ti, not %q", text)
	}
	return size, nil
}

func runRemote(c *cobra.Command, api *apiclient.Client, file string, f runFlags) error {
	req, err := prepareRun(c, api, file, f, defaultScheduledTime)
	if err != nil {
		return err
	}
	run, err := submitRun(c, api, req)
	if err != nil {
		return err
	}
	if f.idFile != "" && !f.dryRun {
		if err := fsx.WriteFileAtomic(f.idFile, []byte(run.Id+"\n"), 0o644); err != nil {
			return errs.E(errs.Invalid, "run", "run %s was submitted, but: %w", run.Id, err).WithField("--id-file")
		}
	}
	if f.dryRun || !f.wait {
		return emit(c, run, func(w io.Writer) {
			if f.dryRun {
				printRun(w, run)
				return
			}
			fmt.Fprintf(w, "%s\n", run.Id)
			eprintf(c, "submitted; follow it with `runink watch %s`\n", run.Id)
		})
	}
	return watchRun(c, api, run.Id, !f.usage)
}

// submitRun submits a run and prints its warnings.
func submitRun(c *cobra.Command, api *apiclient.Client, req *v1.SubmitRunRequest) (*v1.Run, error) {
	run, err := v1.NewRunServiceClient(api).Submit(withTraceparent(c), req)
	for _, w := range run.GetWarnings() {
		eprintLine(c, "warning:", w)
	}
	return run, err
}

// prepareRun builds a pipeline, uploads it with its inputs, and returns the request that submits it. adapt is called
// before the upload, and may inspect the plan and change the parameters.
func prepareRun(c *cobra.Command, api *apiclient.Client, file string, f runFlags, adapt func(p *plan.Plan, params, inputs map[string]string) error) (*v1.SubmitRunRequest, error) {
	open := func() (*bundleFile, error) {
		ctx := withClusterTables(c.Context(), c, f.herd)
		if filepath.Ext(file) != ".dsl" {
			return openBundle(file, f)
		}
		return buildForRun(ctx, c, api, file, f)
	}
	return prepareBundle(c, api, filepath.Dir(file), open, f, adapt)
}

// prepareBundle is like prepareRun for the bundle that open returns. The paths of its sources start at dir.
func prepareBundle(c *cobra.Command, api *apiclient.Client, dir string, open func() (*bundleFile, error), f runFlags, adapt func(p *plan.Plan, params, inputs map[string]string) error) (*v1.SubmitRunRequest, error) {
	params, err := clibase.ParsePairs("--param", f.params)
	if err != nil {
		return nil, err
	}
	inputFiles, err := clibase.ParsePairs("--input", f.inputs)
	if err != nil {
		return nil, err
	}
	scheduling, err := f.scheduling.options(c)
	if err != nil {
		return nil, err
	}
	b, err := open()
	if err != nil {
		return nil, err
	}
	defer b.close()
	if f.herd, err = herdOf(b.plan, f.herd); err != nil {
		return nil, err
	}
	if err := adapt(b.plan, params, inputFiles); err != nil {
		return nil, err
	}
	values, err := clibase.ResolveParams(b.plan, params)
	if err != nil {
		return nil, err
	}
	req := &v1.SubmitRunRequest{RequestId: f.requestID, Herd: f.herd, Params: params, DryRun: f.dryRun, Reread: f.reread, Terms: scheduling}
	if req.TaskBytes, err = parseTaskSize(c, f.taskSize); err != nil {
		return nil, err
	}
	if req.Stream, err = f.stream.checkpointOptions(c, b.plan, inputFiles); err != nil {
		return nil, err
	}
	if req.RequestId == "" {
		req.RequestId = apiclient.NewRequestID()
	}
	sources, err := sourceFiles(b.plan, dir, values, inputFiles, false)
	if err != nil {
		return nil, err
	}
	if err := checkAdmission(c.Context(), api, f.herd, b.plan); err != nil {
		return nil, err
	}
	up := newUploader(api, f.herd, c.ErrOrStderr())
	if req.BundleDigest, _, err = up.file(c.Context(), "bundle", b.path); err != nil {
		return nil, err
	}
	if req.Inputs, err = up.packages(c.Context(), b.plan, dir); err != nil {
		return nil, err
	}
	for _, s := range sources {
		in, err := up.input(c.Context(), s)
		if err != nil {
			return nil, err
		}
		req.Inputs = append(req.Inputs, in)
	}
	return req, nil
}

// defaultScheduledTime sets a scheduled pipeline's time parameter to the current time, unless the user has set it.
func defaultScheduledTime(p *plan.Plan, params, _ map[string]string) error {
	if _, ok := params[plan.Scheduled]; !ok && p.Schedule != nil && p.HasScheduledParam() {
		params[plan.Scheduled] = time.Now().UTC().Format(time.RFC3339)
	}
	return nil
}

// source is the file that a source block reads.
type source struct {
	block, path string
	uri         string                   // URI of the file given with --input; empty if the pipeline's own URI is used
	name        func(path string) string // returns the name of each file of a multi-file source; nil for a single file
}

// sourceFiles resolves each source to an absolute path: the file given with --input, or else the source's URI
// relative to dir. params must have a value for every parameter. A local run may also read pipes and standard input.
func sourceFiles(p *plan.Plan, dir string, params, inputFiles map[string]string, local bool) ([]source, error) {
	var out []source
	for _, b := range p.Blocks {
		if b.Kind != plan.KindSource {
			continue
		}
		path, ok := inputFiles[b.Name]
		delete(inputFiles, b.Name)
		if !ok && (b.Connector != nil || b.ManagedTable() != "") {
			continue // needs no file
		}
		if b.ManagedTable() != "" && infer.FormatOf(path) != b.Format {
			return nil, errs.E(errs.Invalid, "run", "source %s reads a table, so its input must be a .%s file", b.Name, b.Format).
				WithField("--input").WithHint(`convert the file with: runink sql "FROM read('%s')" --out input.%s`, path, b.Format)
		}
		if !ok {
			uri, err := template.URI(b.URI, params)
			if err != nil {
				return nil, err
			}
			if uri == "-" && local {
				path = uri
			}
			rel, isFile := strings.CutPrefix(uri, "file://")
			if !isFile && path != "-" {
				return nil, errs.E(errs.Unimplemented, "run", "source %s reads %s, but this version supports only file://", b.Name, uri)
			}
			if isFile {
				path = rel
				if !filepath.IsAbs(rel) {
					path = filepath.Join(dir, rel)
				}
			}
		}
		if path == "-" && local {
			path = files.StdinPath
		}
		path, err := filepath.Abs(path)
		if err != nil {
			return nil, errs.E(errs.Internal, "run", "%w", err)
		}
		if b.IsStreaming() && local { // The files of a streaming source may not exist yet.
			out = append(out, source{block: b.Name, path: path})
			continue
		}
		matched, err := files.MatchFiles(path)
		if err != nil {
			return nil, err
		}
		if matched[0] != path && (p.Version < 2 || !b.HasMultipleFiles()) {
			return nil, errs.E(errs.Invalid, "run", "source %s reads a single file, but %s matches several", b.Name, path).
				WithField("--input").WithHint("put the wildcard in the pipeline, as in @source(\"file://…/*.csv\"), or end a directory URI with a slash")
		}
		for _, file := range matched {
			if st, err := os.Stat(file); err != nil || st.IsDir() || !local && !st.Mode().IsRegular() {
				return nil, errs.E(errs.NotFound, "run", "source %s reads %s, which is not a file on this machine", b.Name, file).
					WithField("--input").WithHint("add --input %s=FILE", b.Name)
			}
		}
		s := source{block: b.Name, path: path}
		if ok {
			s.uri = files.DatasetURI(dir, path)
		}
		if b.Format == plan.BlobFormat { // The names become values, so they must be those of a local run.
			s.name = func(path string) string { return files.RelativeTo(dir, path) }
		} else if b.FileOptions().Partitions {
			s.name = func(path string) string { return files.PartitionName(dir, path) }
		} else if matched[0] != path {
			s.name = filepath.Base
		}
		out = append(out, s)
	}
	for k := range inputFiles {
		return nil, unknownSourceError(p, k)
	}
	return out, nil
}

func unknownSourceError(p *plan.Plan, name string) error {
	return errs.E(errs.Invalid, "run", "the pipeline has no source %q", name).WithField("--input").WithHint("available sources: %s", strings.Join(sourceNames(p), ", "))
}

func sourceNames(p *plan.Plan) (names []string) {
	for _, b := range p.Blocks {
		if b.Kind == plan.KindSource {
			names = append(names, b.Name)
		}
	}
	return names
}

// bundleFile is a local bundle file and its plan.
type bundleFile struct {
	path  string
	plan  *plan.Plan
	close func()
}

// openBundle opens a bundle that `runink build` has written.
func openBundle(file string, f runFlags) (*bundleFile, error) {
	alreadyBuilt := errs.E(errs.Invalid, "open bundle", "%s is already built", file)
	if f.archs != nil {
		return nil, alreadyBuilt.WithField("--arch").WithHint("pass --arch to `runink build` instead")
	}
	if f.stream.adoptPlan != "" {
		return nil, alreadyBuilt.WithField("--" + migrate.AdoptFlag).WithHint("omit the flag, or specify the .dsl file")
	}
	p, err := readBundlePlan(file)
	return &bundleFile{file, p, func() {}}, err
}

// buildForRun builds the bundle of a .dsl file in a temporary directory.
func buildForRun(ctx context.Context, c *cobra.Command, api *apiclient.Client, file string, f runFlags) (*bundleFile, error) {
	chooser := planChooser{c: c, file: file, flags: f, checkpoints: checkpointsOf(api, f), forCluster: true}
	r, err := chooser.choose(ctx, func() (*compile.Result, error) {
		return compileForCluster(f.stream.keepColumns(ctx, f.reread, earlierColumnsInCluster(ctx, api, f.herd)), c.ErrOrStderr(), file)
	})
	if err != nil {
		return nil, err
	}
	p, err := pickScenario(r, file, f.scenario)
	if err != nil {
		return nil, err
	}
	return temporaryBundle(func(out string) (*builtBundle, error) { return buildPlan(ctx, c.ErrOrStderr(), r, p, out, f.archs) })
}

// temporaryBundle calls build with a path in a temporary directory, which closing the bundle removes.
func temporaryBundle(build func(out string) (*builtBundle, error)) (*bundleFile, error) {
	dir, err := os.MkdirTemp("", "runink-run-")
	if err != nil {
		return nil, errs.E(errs.Internal, "build bundle", "%w", err)
	}
	remove := func() { _ = os.RemoveAll(dir) } // a leftover temporary directory is harmless
	b, err := build(filepath.Join(dir, "pipeline.bundle"))
	if err != nil {
		remove()
		return nil, err
	}
	return &bundleFile{b.Path, b.Plan, remove}, nil
}

// readBundlePlan verifies a bundle archive and returns its plan.
func readBundlePlan(file string) (*plan.Plan, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, errs.E(errs.NotFound, "open bundle", "%w", err).WithHint("specify a .dsl file, or a bundle created by `runink build`")
	}
	defer f.Close()
	b, err := bundle.Read(f)
	if err != nil {
		return nil, errs.E(errs.KindOf(err), "open bundle", "%s: %w", file, err).WithHint("rebuild it with `runink build`")
	}
	return b.Plan, nil
}
