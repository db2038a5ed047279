package main

import (
	"cmp"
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
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/engine"
)

// runFlags are those of `runink run`.
type runFlags struct {
	herd      string
	params    []string
	inputs    []string
	secrets   []string
	scenario  string
	archs     []string
	requestID string
	idFile    string
	wait      bool
	local     bool
	dryRun    bool
	reread    bool
	usage     bool
	queue     termsFlags
	stream    streamFlags
}

func newRunCmd() *cobra.Command {
	var f runFlags
	var program programFlags
	c := &cobra.Command{
		Use:   "run FILE.dsl|FILE.bundle | -- PROGRAM [ARGUMENT]...",
		Short: "Run a pipeline or a program in the cluster, or a pipeline here with --local",
		Long: `Run builds a pipeline (or takes a bundle that "runink build" made), uploads it with its
inputs, and submits it. A source that reads file:// takes the file that its URI names,
relative to the pipeline's folder, unless --input names another.

With --wait it shows the run until it ends, and exits with 1 if the run did not succeed.
With --local nothing is uploaded: the pipeline runs on this machine, and its sinks are
written where their URIs say, relative to its folder. A secret that it names is read from
--secret PATH=@FILE, else from the variable RUNINK_SECRET_ and its path in capitals
(warehouse/password: RUNINK_SECRET_WAREHOUSE_PASSWORD), else from the variable that its
@secret asks for.

After -- comes a program, which runs as a batch job in a shared folder. Run prints the job's id.
With --wait it shows the program's output instead, and exits with its code.`,
		Example: `  runink run flights.dsl --herd analytics --wait
  runink run flights.dsl --param min_delay=30 --input airports=/data/airports.csv
  runink run flights.dsl --qos normal --time 30m
  runink run --local flights.dsl --input airports=/data/airports.csv
  runink run --cpus 2 --mem 1Gi --time 10m --nodes 2 -- ./train --epochs 3`,
		Args: func(c *cobra.Command, args []string) error {
			if c.ArgsLenAtDash() == 0 && len(args) > 0 {
				return checkRunFlags(c, true, false)
			}
			return cmp.Or(exactArgs(1, "one FILE.dsl or FILE.bundle, or -- and a PROGRAM")(c, args), checkRunFlags(c, false, f.local))
		},
		RunE: func(c *cobra.Command, args []string) error {
			if f.queue.limit = program.limit; c.ArgsLenAtDash() == 0 {
				return runProgram(c, args, f, &program)
			}
			if f.local {
				return runLocal(c, args[0], f)
			}
			if len(f.secrets) > 0 {
				return errs.E(errs.Invalid, c.CommandPath(), "a run in the cluster reads the herd's secrets").WithField("--secret").
					WithHint("runink secret put --herd HERD PATH < FILE")
			}
			api, err := dialAPI(c)
			if e, ok := errors.AsType[*errs.Error](err); ok && e.Field == "--context" {
				return e.WithHint("%s; without a cluster: runink run --local %s", e.Hint, args[0])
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
	f.queue.add(c)
	f.stream.add(c)
	c.Flags().StringVar(&f.queue.after, "dependency", "", "runs or jobs to wait for, as sbatch names them: afterok:ID")
	fl := c.Flags()
	fl.StringVar(&f.herd, "herd", "", "herd to run in (default: the pipeline's @herd)")
	fl.StringArrayVarP(&f.params, "param", "p", nil, "NAME=VALUE of a parameter; may be repeated")
	fl.StringArrayVarP(&f.inputs, "input", "i", nil, "SOURCE=FILE, the file a source reads; may be repeated")
	fl.StringArrayVar(&f.secrets, "secret", nil, "PATH=@FILE, a secret's value, with --local; may be repeated")
	addArchFlag(c, &f.archs)
	fl.StringVar(&f.scenario, "scenario", "", "which scenario of the file to run, where it has several")
	fl.StringVar(&f.requestID, "request-id", "", "id of this request: the same id gives the same run")
	fl.StringVar(&f.idFile, "id-file", "", "write the run's id to this file")
	fl.BoolVarP(&f.wait, "wait", "w", false, "follow the run until it ends")
	fl.BoolVar(&f.local, "local", false, "run in this process instead")
	fl.BoolVar(&f.usage, "usage", false, "show time, memory and spilled bytes of each block also after a small local run")
	fl.BoolVar(&f.reread, "reread", false, "read also what earlier runs have read of sources with resume=true; with follow=true, begin afresh")
	fl.BoolVar(&f.dryRun, "dry-run", false, "say where it would run; no run is recorded")
	return c
}

// pairs reads NAME=VALUE flags.
func pairs(flag string, all []string) (map[string]string, error) {
	out := map[string]string{}
	for _, s := range all {
		k, v, ok := strings.Cut(s, "=")
		if !ok || k == "" {
			return nil, errs.E(errs.Invalid, "run", "%q is not NAME=VALUE", s).WithField(flag).WithHint("write %s NAME=VALUE, without spaces around =", flag)
		}
		if _, dup := out[k]; dup {
			return nil, errs.E(errs.Invalid, "run", "%q is given twice", k).WithField(flag).WithHint("keep one of them")
		}
		out[k] = v
	}
	return out, nil
}

func runRemote(c *cobra.Command, api *apiclient.Client, file string, f runFlags) error {
	req, err := prepare(c, api, file, f, atOnce)
	if err != nil {
		return err
	}
	run, err := v1.NewRunServiceClient(api).Submit(withTraceparent(c), req)
	if err != nil {
		return err
	}
	for _, w := range run.GetWarnings() {
		fmt.Fprintln(c.ErrOrStderr(), "warning:", w)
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
			fmt.Fprintf(c.ErrOrStderr(), "submitted; follow it with `runink watch %s`\n", run.Id)
		})
	}
	return watchRun(c, api, run.Id)
}

// prepare builds a pipeline, uploads it with its inputs, and returns the request that runs it. adapt may look at the
// plan and change the parameters first.
func prepare(c *cobra.Command, api *apiclient.Client, file string, f runFlags, adapt func(p *plan.Plan, params, inputs map[string]string) error) (*v1.SubmitRunRequest, error) {
	params, err := pairs("--param", f.params)
	if err != nil {
		return nil, err
	}
	given, err := pairs("--input", f.inputs)
	if err != nil {
		return nil, err
	}
	terms, err := f.queue.terms(c)
	if err != nil {
		return nil, err
	}
	b, err := openBundle(f.stream.keepColumns(c.Context(), f.reread, foundInCluster(c.Context(), api, f.herd)), c.ErrOrStderr(), file, f.scenario, f.archs)
	if err != nil {
		return nil, err
	}
	defer b.close()
	if f.herd, err = herdOf(b.plan, f.herd); err != nil {
		return nil, err
	}
	if err := adapt(b.plan, params, given); err != nil {
		return nil, err
	}
	values, err := resolve(b.plan, params)
	if err != nil {
		return nil, err
	}
	req := &v1.SubmitRunRequest{RequestId: f.requestID, Herd: f.herd, Params: params, DryRun: f.dryRun, Reread: f.reread, Terms: terms}
	if req.Stream, err = f.stream.change(c, b.plan, given); err != nil {
		return nil, err
	}
	if req.RequestId == "" {
		req.RequestId = apiclient.NewRequestID()
	}
	sources, err := sourceFiles(b.plan, filepath.Dir(file), values, given, false)
	if err != nil {
		return nil, err
	}
	if err := admissible(c.Context(), api, f.herd, b.plan); err != nil {
		return nil, err
	}
	up := newUploader(api, f.herd, c.ErrOrStderr())
	if req.BundleDigest, _, err = up.file(c.Context(), "bundle", b.path); err != nil {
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

// atOnce has a pipeline that runs by calendar take the present as its time, unless a run gives another one.
func atOnce(p *plan.Plan, params, _ map[string]string) error {
	if _, ok := params[plan.Scheduled]; !ok && p.Schedule != nil && p.TakesTime() {
		params[plan.Scheduled] = time.Now().UTC().Format(time.RFC3339)
	}
	return nil
}

// source is the file that a source block reads.
type source struct {
	block, path string
	uri         string                   // names the file that --input gave; else the pipeline does
	name        func(path string) string // of one of several files, for the source; nil: one file needs none
}

// sourceFiles finds the file of each source, as an absolute path: what --input names, else
// what its URI does below dir. params has a value for every parameter. A run here may also
// read pipes and standard input.
func sourceFiles(p *plan.Plan, dir string, params, given map[string]string, here bool) ([]source, error) {
	var values []string
	for k, v := range params {
		values = append(values, "${"+k+"}", v)
	}
	expand := strings.NewReplacer(values...)
	var out []source
	for _, b := range p.Blocks {
		if b.Kind != plan.KindSource {
			continue
		}
		path, ok := given[b.Name]
		delete(given, b.Name)
		if !ok && b.Outside != nil {
			continue // its connector reads it
		}
		if !ok {
			uri := expand.Replace(b.URI)
			if uri == "-" && here {
				path = uri
			}
			rel, isFile := strings.CutPrefix(uri, "file://")
			if !isFile && path != "-" {
				return nil, errs.E(errs.Unimplemented, "run", "source %s reads %s; this version reads file:// only", b.Name, uri)
			}
			if isFile {
				if path = rel; !filepath.IsAbs(rel) {
					path = filepath.Join(dir, rel)
				}
			}
		}
		if path == "-" && here {
			path = engine.StdinPath
		}
		path, err := filepath.Abs(path)
		if err != nil {
			return nil, errs.E(errs.Internal, "run", "%w", err)
		}
		if b.Endless() && here { // Its files may be yet to come.
			out = append(out, source{block: b.Name, path: path})
			continue
		}
		files, err := engine.MatchFiles(path)
		if err != nil {
			return nil, err
		}
		if files[0] != path && (p.Version < 2 || !b.Several()) {
			return nil, errs.E(errs.Invalid, "run", "source %s reads one file, and %s names several", b.Name, path).
				WithField("--input").WithHint("write the wildcard into the pipeline: @source(\"file://…/*.csv\"), or end the URI of a folder with a slash")
		}
		for _, file := range files {
			if st, err := os.Stat(file); err != nil || st.IsDir() || !here && !st.Mode().IsRegular() {
				return nil, errs.E(errs.NotFound, "run", "source %s reads %s, which is no file here", b.Name, file).
					WithField("--input").WithHint("add --input %s=FILE", b.Name)
			}
		}
		s := source{block: b.Name, path: path}
		if ok {
			s.uri = engine.DatasetURI(dir, path)
		}
		if b.How().Partitions {
			s.name = func(path string) string { return engine.PartitionName(dir, path) }
		} else if files[0] != path {
			s.name = filepath.Base
		}
		out = append(out, s)
	}
	for k := range given {
		return nil, noSource(p, k)
	}
	return out, nil
}

func noSource(p *plan.Plan, name string) error {
	var have []string
	for _, b := range p.Blocks {
		if b.Kind == plan.KindSource {
			have = append(have, b.Name)
		}
	}
	return errs.E(errs.Invalid, "run", "the pipeline has no source %q", name).WithField("--input").WithHint("its sources: %s", strings.Join(have, ", "))
}

// bundleFile is a bundle on this machine, and its plan.
type bundleFile struct {
	path  string
	plan  *plan.Plan
	close func()
}

// openBundle opens a bundle, or builds one of a .dsl in a temporary folder.
func openBundle(ctx context.Context, stderr io.Writer, file, scenario string, archs []string) (*bundleFile, error) {
	if filepath.Ext(file) != ".dsl" {
		if archs != nil {
			return nil, errs.E(errs.Invalid, "open bundle", "%s is built already", file).WithField("--arch").WithHint("give --arch to `runink build`")
		}
		p, err := readBundlePlan(file)
		return &bundleFile{file, p, func() {}}, err
	}
	dir, err := os.MkdirTemp("", "runink-run-")
	if err != nil {
		return nil, errs.E(errs.Internal, "build bundle", "%w", err)
	}
	remove := func() { _ = os.RemoveAll(dir) } // a leftover in the temporary folder hurts nobody
	b, err := buildBundle(ctx, stderr, file, scenario, filepath.Join(dir, "pipeline.bundle"), archs)
	if err != nil {
		remove()
		return nil, err
	}
	return &bundleFile{b.Path, b.Plan, remove}, nil
}

// readBundlePlan reads the plan of a bundle, checking the whole archive.
func readBundlePlan(file string) (*plan.Plan, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, errs.E(errs.NotFound, "open bundle", "%w", err).WithHint("name a .dsl, or a bundle that `runink build` made")
	}
	defer f.Close()
	b, err := bundle.Read(f)
	if err != nil {
		return nil, errs.E(errs.KindOf(err), "open bundle", "%s: %w", file, err).WithHint("build it again with `runink build`")
	}
	return b.Plan, nil
}
