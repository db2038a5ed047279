package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/heap"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/builder"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/llm/chat"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk"
)

// startLocal checks the flags of a local run, and runs the pipeline once or on each save.
func startLocal(c *cobra.Command, file string, f runFlags) error {
	heap.Postpone()
	const op = "run locally"
	if filepath.Ext(file) != ".dsl" {
		return errs.E(errs.Invalid, op, "%s is not a .dsl file", file).WithHint("specify the pipeline's .dsl file; bundles run only on a cluster")
	}
	if err := checkLocalFlags(c); err != nil {
		return err
	}
	if f.watch {
		return watchLocal(c, file, f)
	}
	return runLocal(c, file, f)
}

func checkLocalFlags(c *cobra.Command) error {
	for _, flag := range []string{"herd", "dry-run", "wait", "id-file", "request-id", "replace", "rollback", "context", "address"} {
		if c.Flags().Changed(flag) {
			return errs.E(errs.Invalid, "run locally", "this flag applies only to cluster runs").WithField("--" + flag).WithHint("omit either this flag or --local")
		}
	}
	return nil
}

// runLocal runs a pipeline on this machine. A pipeline with only built-in steps runs in this process. A pipeline
// with Go steps is compiled into its own binary, as it would be for a cluster run.
func runLocal(c *cobra.Command, file string, f runFlags) error {
	params, err := clibase.ParsePairs("--param", f.params)
	if err != nil {
		return err
	}
	inputFiles, err := clibase.ParsePairs("--input", f.inputs)
	if err != nil {
		return err
	}
	prefetcher := &connect.Prefetcher{}
	defer func() { _ = prefetcher.Close() }() // any remaining connectors exit with this process
	stdin := &clibase.BufferedStdin{In: c.InOrStdin(), Inputs: inputFiles}
	chooser := planChooser{c: c, file: file, flags: f, checkpoints: f.stream.localCheckpoints()}
	r, err := chooser.choose(c.Context(), func() (*compile.Result, error) {
		return f.stream.compile(compile.WithStdin(prefetcher.Attach(c.Context()), stdin.Open), c.ErrOrStderr(), file, f.reread)
	})
	if err != nil {
		return err
	}
	ctx, err := stdin.Rewind(c.Context())
	if err != nil {
		return err
	}
	c.SetContext(ctx)
	p, err := pickScenario(r, file, f.scenario)
	if err != nil {
		return err
	}
	// Messages show source positions relative to the working directory, as `runink check` does. The built binary
	// keeps positions relative to the .dsl file's directory, so that the build does not depend on the working
	// directory.
	displayDir := filepath.Dir(file)
	displayPlan := p.WithBaseDir(displayDir)
	secrets, err := localSecrets(displayPlan, f.secrets, os.LookupEnv)
	if err != nil {
		return err
	}
	if err := defaultScheduledTime(p, params, nil); err != nil {
		return err
	}
	if params, err = clibase.ResolveParams(p, params); err != nil {
		return err
	}
	sources, err := sourceFiles(p, r.Dir, params, inputFiles, true)
	if err != nil {
		return err
	}
	inputs := map[string]string{}
	for _, s := range sources {
		if f.watch && s.path == files.StdinPath {
			return errWatchStdin
		}
		inputs[s.block] = s.path
	}
	// Check the files now, so that errors are reported before a binary is built.
	files, err := local.Paths(displayPlan, r.Dir, params, inputs)
	if err != nil {
		return err
	}
	stream, release, err := f.stream.localOptions(c, p, f.reread)
	if err != nil {
		return err
	}
	defer release()
	var res *local.Result
	if p.Native {
		if err := prefetcher.Close(); err != nil { // the pipeline's own process reads the sources
			return err
		}
		res, err = localProgram(c, p, r.Dir, displayDir, params, inputs, files, secrets, nil, r.SourceWarnings, stream)
	} else {
		res, err = localEngine(c, displayPlan, r.Dir, params, inputs, secrets, nil, r.SourceWarnings, prefetcher, stream)
	}
	if qualityErr, ok := errors.AsType[*local.QualityError](err); ok {
		res = qualityErr.Result
	}
	if cause, ok := errors.AsType[*errs.Error](context.Cause(ctx)); ok && res == nil {
		return cause
	}
	if res == nil {
		return err
	}
	if !f.usage && !slices.ContainsFunc(p.Blocks, func(b plan.Block) bool {
		return res.Counts[b.Name].In >= usageRowThreshold || res.Usage[b.Name].Spilled > 0
	}) {
		res.Usage = nil
	}
	return cmp.Or(err, printLocal(c, p, res))
}

// localBatch is one run of a compiled batch pipeline on this machine.
type localBatch struct {
	plan           *plan.Plan
	file, dir      string // the .dsl file as it is shown, and its absolute directory
	params, inputs map[string]string
	secrets        map[string][]byte
	// llmEnv and warned are as for localEngine.
	llmEnv map[string]string
	warned map[string][]string
}

func runBatch(c *cobra.Command, b localBatch) (*local.Result, error) {
	displayDir := filepath.Dir(b.file)
	displayPlan := b.plan.WithBaseDir(displayDir)
	files, err := local.Paths(displayPlan, b.dir, b.params, b.inputs)
	if err != nil {
		return nil, err
	}
	if b.plan.Native {
		return localProgram(c, b.plan, b.dir, displayDir, b.params, b.inputs, files, b.secrets, b.llmEnv, b.warned, local.StreamOptions{})
	}
	return localEngine(c, displayPlan, b.dir, b.params, b.inputs, b.secrets, b.llmEnv, b.warned, nil, local.StreamOptions{})
}

// localEngine runs a plan in this process. llmEnv holds additional environment variables for the plan's @llm steps.
// warned holds, by block, the warnings that were already printed.
func localEngine(c *cobra.Command, p *plan.Plan, dir string, params, inputs map[string]string, secrets map[string][]byte, llmEnv map[string]string, warned map[string][]string, prefetcher *connect.Prefetcher, stream local.StreamOptions) (*local.Result, error) {
	log := stderrLog(c)
	scope, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	connectors := &connect.Connectors{Plan: p, Params: params, Scope: scope, Secrets: clibase.StringValues(secrets), Log: c.ErrOrStderr(), Prefetcher: prefetcher}
	models := chat.New(llm.Setup{Secrets: clibase.StringValues(secrets), StateDir: stream.State, Note: noteTo(c.ErrOrStderr()), Getenv: getenvWith(llmEnv)})
	res, err := local.Run(c.Context(), p, dir, params, stock.Program(), local.Options{
		Inputs: inputs, Log: log, Note: local.NoteTo(c.ErrOrStderr()), Connectors: connectors, Models: models, Stream: stream, ShownWarnings: warned,
		Secrets: clibase.StringValues(secrets),
	})
	return res, errors.Join(err, connectors.Close(), models.Close())
}

// noteTo returns a function that writes the notes of @llm steps to w.
func noteTo(w io.Writer) func(block, text string) {
	return func(block, text string) { fmt.Fprintf(w, "%s: %s\n", block, text) }
}

// withConnectors extends PATH in env so that a child process finds the connectors installed next to this binary.
func withConnectors(env []string) []string {
	executable, err := os.Executable()
	if err != nil {
		return env // only connectors in $PATH will be found
	}
	return append(env, "PATH="+os.Getenv("PATH")+string(filepath.ListSeparator)+filepath.Dir(executable))
}

// localProgram builds the plan's binary and runs the whole plan in it.
func localProgram(c *cobra.Command, p *plan.Plan, dir, displayDir string, params, inputs, paths map[string]string, secrets map[string][]byte, llmEnv map[string]string, warned map[string][]string, stream local.StreamOptions) (*local.Result, error) {
	const op = "run locally"
	cache, err := gomod.DefaultCache()
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	tmp, err := os.MkdirTemp(cache, "local-")
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	defer func() { _ = os.RemoveAll(tmp) }() // a leftover directory in the cache is harmless
	program := filepath.Join(tmp, "main")
	if err := builder.Program(c.Context(), builder.Options{Plan: p, Dir: dir, Cache: cache, Output: program}); err != nil {
		return nil, err
	}
	args := append([]string{"local", "-dir", dir, "-shown", displayDir}, streamArgs(stream)...)
	for k, value := range mapsx.Sorted(params) {
		args = append(args, "-param", k+"="+value)
	}
	for k, input := range mapsx.Sorted(inputs) {
		args = append(args, "-input", k+"="+input)
	}
	for _, b := range p.Blocks {
		for _, text := range warned[b.Name] {
			args = append(args, "-warned", b.Name+"="+text)
		}
	}
	values, err := json.Marshal(secrets)
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	secretsReader, secretsWriter, err := os.Pipe()
	if err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	files, err := newProgramFiles(tmp)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", errors.Join(err, secretsReader.Close(), secretsWriter.Close()))
	}
	defer files.close()
	cmd := exec.CommandContext(c.Context(), program, append(args, "-secrets=3", "-stdout=4", "-results=5", "-running=6")...)
	cmd.Env, cmd.Stdin, cmd.ExtraFiles = withConnectors(withoutSecrets(os.Environ())), os.Stdin, []*os.File{secretsReader, os.Stdout, files.results, files.running}
	for name, value := range llmEnv {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	if p.Stream == nil {
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	}
	cmd.Stdout, cmd.Stderr = clibase.RawWriter(c.ErrOrStderr()), clibase.RawWriter(c.ErrOrStderr())
	err = cmd.Start()
	if err = errors.Join(err, secretsReader.Close()); err != nil {
		return nil, errs.E(errs.Internal, op, "%w", errors.Join(err, secretsWriter.Close()))
	}
	defer forwardStop(stream.Stop, cmd.Process)()
	// The write fails if the process has already exited. The cause of that exit is reported below.
	_, writeErr := secretsWriter.Write(values)
	writeErr = errors.Join(writeErr, secretsWriter.Close())
	err = cmd.Wait()
	out, rerr := os.ReadFile(files.results.Name())
	if rerr != nil {
		return nil, errs.E(errs.Internal, op, "%w", errors.Join(err, rerr))
	}
	if _, ok := errors.AsType[*exec.ExitError](err); ok && c.Context().Err() == nil && len(out) > 0 {
		var res *local.Result // set if a quality rule stopped the run
		if err := json.Unmarshal(out, &res); err != nil {
			return nil, errs.E(errs.Internal, op, "parse result: %w", err)
		}
		return res, errLocalFailed // the process has printed the error
	}
	res := &local.Result{}
	switch {
	case c.Context().Err() != nil:
		return nil, errs.E(errs.Internal, op, "%w", errors.Join(err, c.Context().Err()))
	case len(out) == 0:
		return nil, errors.Join(files.exitError(op, p.WithBaseDir(displayDir), err), cleanUpLocalRun(p, cmd.Process.Pid, paths))
	case err != nil || writeErr != nil:
		return nil, errs.E(errs.Internal, op, "%w", errors.Join(err, writeErr))
	}
	if err := json.Unmarshal(out, res); err != nil {
		return nil, errs.E(errs.Internal, op, "parse result: %w", err)
	}
	return res, nil
}

// errLocalFailed is returned when the pipeline's process has already printed its error.
var errLocalFailed = errs.E(errs.Internal, "", "%s", "")

// localResult is the output of a local run. Its field names match the API's Run message.
type localResult struct {
	Counts  map[string]localCount   `json:"counts"` // by block
	Outputs []localOutput           `json:"outputs"`
	Metrics map[string][]sdk.Metric `json:"metrics,omitempty"` // by slice
	Quality []quality.Result        `json:"quality,omitempty"`
	// Checkpoint is the number of a streaming pipeline's last checkpoint.
	Checkpoint uint64 `json:"checkpoint,omitempty"`
}

type localCount struct {
	In            int64            `json:"in"`
	Out           int64            `json:"out"`
	Rejected      map[string]int64 `json:"rejected,omitempty"` // by kind
	Bytes         int64            `json:"bytes"`
	TopReason     string           `json:"why,omitempty"`     // most frequent rejection reason
	TopReasonRows int64            `json:"whyRows,omitempty"` // rows rejected for that reason
	Seconds       float64          `json:"seconds,omitempty"` // time that workers spent in the block
	Memory        int64            `json:"memory,omitempty"`  // peak size of the rows held, in bytes
	Spilled       int64            `json:"spilled,omitempty"` // bytes written to temporary files
}

type localOutput struct {
	Block string `json:"block"`
	File  string `json:"file"`
	Rows  int64  `json:"rows"`
	Bytes int64  `json:"bytes"`
	// Files lists what the run wrote if File is a pattern, which may also match the files of earlier runs.
	Files []string `json:"files,omitempty"`
	// These parts of the sink's plan let a client read the file without inferring them.
	Format  string            `json:"format,omitempty"`
	Reading *plan.ReadOptions `json:"reading,omitempty"`
	Fields  []plan.Field      `json:"fields,omitempty"`
}

func printLocal(c *cobra.Command, p *plan.Plan, res *local.Result) error {
	out := localResult{Counts: map[string]localCount{}, Metrics: res.Metrics, Quality: res.Quality, Checkpoint: res.Checkpoint}
	shownCounts := map[string]*v1.BlockCount{} // only blocks that read files, or discard or reject rows
	counts := map[string]*v1.BlockCount{}
	for name, n := range res.Counts {
		u := res.Usage[name]
		out.Counts[name] = localCount{In: n.In, Out: n.Out, Rejected: n.Rejected, Bytes: n.Bytes, TopReason: n.Why, TopReasonRows: n.WhyRows, Seconds: u.Busy.Seconds(), Memory: u.Memory, Spilled: u.Spilled}
		counts[name] = &v1.BlockCount{
			In: n.In, Out: n.Out, Rejected: n.Rejected, Bytes: n.Bytes, Why: n.Why, WhyRows: n.WhyRows,
			BusyMicros: u.Busy.Microseconds(), Memory: u.Memory, Spilled: u.Spilled,
		}
	}
	_, counts = overview.CollapseQueries(runs.GraphOf(p), counts)
	for name, n := range counts {
		if kind := p.Find(name).Kind; n.Bytes > 0 && !kind.Output() || kind == plan.KindDiscard || len(n.Rejected) > 0 {
			shownCounts[name] = n
		}
	}
	for _, o := range res.Outputs {
		output := localOutput{Block: o.Block, File: o.Path, Files: o.Files, Rows: o.Rows, Bytes: o.Bytes}
		if b := p.Find(o.Block); b != nil && b.Kind == plan.KindSink && len(b.In) > 0 {
			output.Format, output.Reading, output.Fields = b.Format, b.ReadOptions, p.Schemas[b.In[0]].Fields
		}
		out.Outputs = append(out.Outputs, output)
	}
	if slices.ContainsFunc(out.Outputs, func(o localOutput) bool { return o.File == files.StdoutPath }) ||
		slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return b.Kind.Output() && b.URI == "-" }) {
		c.SetOut(c.ErrOrStderr()) // standard output carries the rows
	}
	return emitJSON(c, out, func(w io.Writer) {
		if len(out.Outputs) > 0 {
			row(w, "OUTPUT", "ROWS", "SIZE", "FILE")
			for _, o := range out.Outputs {
				row(w, o.Block, o.Rows, units.Size(o.Bytes), o.File)
			}
			fmt.Fprintln(w)
		}
		printCounts(w, shownCounts)
		var blocks []string
		for _, b := range p.Blocks {
			blocks = append(blocks, b.Name)
		}
		printUsage(w, blocks, counts)
		printQuality(w, runs.QualityOf(res.Quality))
		printMetrics(w, res.Metrics)
	})
}

// usageRowThreshold is the number of input rows from which a run counts as large. If any block receives that many
// rows, the summary shows time and memory usage even without --usage.
const usageRowThreshold = 100_000

func printMetrics(w io.Writer, bySlice map[string][]sdk.Metric) {
	if len(bySlice) == 0 {
		return
	}
	nextTable(w, "METRIC", "SLICE", "COUNT", "MEAN")
	for slice, measured := range mapsx.Sorted(bySlice) {
		for _, m := range measured {
			mean := "-"
			if len(m.Bounds) > 0 && m.Count > 0 {
				mean = fmt.Sprintf("%.6g", m.Sum/float64(m.Count))
			}
			row(w, m.Name, slice, m.Count, mean)
		}
	}
}
