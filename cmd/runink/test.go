package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/builder"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/llm/chat"
	"github.com/runink/runink/pipeline/local"
)

// testFlags holds the flags of `runink test`.
type testFlags struct {
	params         map[string]string
	secrets        []string
	record, update bool
}

func newTestCmd() *cobra.Command {
	var f testFlags
	c := &cobra.Command{
		Use:   "test FILE.dsl|DIR…",
		Short: "Run a pipeline's Examples and golden-file test cases",
		Long: `Run every row of a pipeline's Examples tables. Each row is a separate run of one step, using the same code
as a cluster. Examples do not read sources or write sinks.

A test case runs the whole pipeline. It is a directory testdata/NAME.golden/CASE next to NAME.dsl, with an
input file for each source (such as orders.csv for the source orders) and an optional params.txt with
name=value lines. The output of the sinks and dead letters is compared with the golden files in the case's
want directory, which --update writes. The pipeline's real sinks are never written.

An @llm step replays the responses recorded in testdata/NAME.answers.jsonl next to NAME.dsl and sends no
requests. With --record, it calls the provider and writes that file.

In a project, DIR includes its subdirectories, and the tables need not exist. A partitioned pipeline is tested
with its first partition, unless the parameter partition is set.

The exit status is 1 if an example or test case fails.`,
		Example: `  runink test flights.dsl
  runink test . --param min_delay=20
  runink test . --update
  runink test . --record`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			form := outputForm(c)
			results := []exampleResult{}
			for _, path := range args {
				more, err := testPath(c, path, &f)
				if err != nil {
					return err
				}
				results = append(results, more...)
			}
			if f.update && !slices.ContainsFunc(results, func(r exampleResult) bool { return r.Case != "" }) {
				return errs.E(errs.NotFound, "test", "no test cases to update").WithField("--update").
					WithHint("create a directory testdata/NAME.golden/CASE next to NAME.dsl, with an input file for each source")
			}
			if form != "table" {
				if err := writeJSON(c, form, results); err != nil {
					return err
				}
			}
			return reportExamples(c, results, form == "table")
		},
	}
	addOutputFlag(c)
	addTargetFlag(c)
	c.Flags().StringToStringVar(&f.params, "param", nil, "pipeline parameter, as name=value")
	c.Flags().StringArrayVar(&f.secrets, "secret", nil, "secret value for the test cases, as PATH=@FILE (repeatable)")
	c.Flags().BoolVar(&f.update, "update", false, "update the golden files instead of comparing with them")
	c.Flags().BoolVar(&f.record, "record", false, "call the providers of @llm steps and record their responses")
	return c
}

// exampleResult is the result of an example or a test case. An example's position is relative to the directory of
// Path.
type exampleResult struct {
	Path string `json:"path"`           // path of the .dsl file, as given
	Case string `json:"case,omitempty"` // directory of the test case; empty for an example
	local.ExampleResult
}

func reportExamples(c *cobra.Command, results []exampleResult, show bool) error {
	passed, failed := map[string]int{}, map[string]int{}
	for _, r := range results {
		kind := "example"
		if r.Case != "" {
			kind = "case"
		}
		if r.OK {
			passed[kind]++
			continue
		}
		failed[kind]++
		if show && r.Case != "" {
			printLine(c, r.Err)
		} else if show {
			at := r.Pos
			at.File = filepath.Join(filepath.Dir(r.Path), at.File)
			printf(c, "%s: %s: %s\n", lang.FormatPos(at), r.Block, r.Err)
		}
	}
	if show && len(results) == 0 {
		printf(c, "no examples\n")
	}
	for _, kind := range []string{"example", "case"} {
		if show && passed[kind]+failed[kind] > 0 {
			printf(c, "%s passed, %d failed\n", plural(passed[kind], kind), failed[kind])
		}
	}
	if len(failed) > 0 {
		return errs.E(errs.Internal, "", "%s", "") // failures are printed above; exit status 1
	}
	return nil
}

// testPath tests a file, the files in a directory, or a part of a project.
func testPath(c *cobra.Command, path string, f *testFlags) (results []exampleResult, _ error) {
	if belongsToProject(path) {
		return testProject(c, path, f)
	}
	err := forEachDSL([]string{path}, func(file string) error {
		if err := useTarget(c, file, anyTarget); err != nil {
			return err
		}
		r, err := compileFile(c.Context(), c.ErrOrStderr(), file)
		if err != nil {
			return err
		}
		more, err := testCompiled(c, file, r, f)
		results = append(results, more...)
		return err
	})
	return results, err
}

// paramsFor returns a copy of the parameters, with a partition if the pipeline needs one.
func (f *testFlags) paramsFor(p *plan.Plan) map[string]string {
	params := map[string]string{}
	if p.Partitioned != nil {
		params[plan.ParamPartition] = p.Partitioned.Since
	}
	maps.Copy(params, f.params)
	return params
}

// testCompiled runs the examples of all scenarios in a file, and then their test cases.
func testCompiled(c *cobra.Command, file string, r *compile.Result, f *testFlags) (_ []exampleResult, err error) {
	ctx, stderr := c.Context(), c.ErrOrStderr()
	var out []exampleResult
	for i, p := range r.Plans {
		if len(r.Examples[i]) == 0 {
			continue
		}
		var results []local.ExampleResult
		params, llmEnv := f.paramsFor(p), llmReplayEnv(r.Dir, p, f.record)
		if p.Native {
			results, err = runNativeExamples(ctx, stderr, p, r.Dir, filepath.Dir(file), params, llmEnv, r.Examples[i])
		} else {
			results, err = runExamples(ctx, stderr, p, r.Dir, params, llmEnv, r.Examples[i])
		}
		if err != nil {
			return nil, err
		}
		if len(results) != len(r.Examples[i]) {
			return nil, errs.E(errs.Internal, "test", "%s: %d examples produced %d results", p.Name, len(r.Examples[i]), len(results))
		}
		for _, x := range results {
			out = append(out, exampleResult{Path: file, ExampleResult: x})
		}
	}
	cases, err := testCases(c, file, r, f)
	return append(out, cases...), err
}

// llmReplayEnv returns the environment variables that make @llm steps replay or record a pipeline's responses.
func llmReplayEnv(dir string, p *plan.Plan, record bool) map[string]string {
	file := filepath.Join(dir, "testdata", strings.TrimSuffix(p.Source, filepath.Ext(p.Source))+".answers.jsonl")
	if record {
		return map[string]string{llm.RecordVariable: file, llm.ReplayVariable: ""}
	}
	return map[string]string{llm.RecordVariable: "", llm.ReplayVariable: file}
}

// getenvWith returns a function like os.Getenv in which the variables in overrides take precedence.
func getenvWith(overrides map[string]string) func(string) string {
	return func(name string) string {
		if value, ok := overrides[name]; ok {
			return value
		}
		return os.Getenv(name)
	}
}

func runExamples(ctx context.Context, stderr io.Writer, p *plan.Plan, dir string, params, llmEnv map[string]string, list []local.Example) ([]local.ExampleResult, error) {
	models := chat.New(llm.Setup{Note: noteTo(stderr), Getenv: getenvWith(llmEnv)})
	results, err := local.RunExamples(ctx, p, dir, params, stock.Program(), models, list)
	return results, errors.Join(err, models.Close())
}

// runNativeExamples builds the pipeline's binary and runs the examples in it.
func runNativeExamples(ctx context.Context, stderr io.Writer, p *plan.Plan, dir, displayDir string, params, llmEnv map[string]string, list []local.Example) ([]local.ExampleResult, error) {
	const op = "test"
	// Validate the parameters before the build, so that this command reports any error itself.
	if _, err := engine.Resolve(p, params); err != nil {
		return nil, err
	}
	cache, err := gomod.DefaultCache()
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return nil, errs.Wrap(op, err)
	}
	tmp, err := os.MkdirTemp(cache, "test-")
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	defer os.RemoveAll(tmp)
	program := filepath.Join(tmp, "main")
	if err := builder.Program(ctx, builder.Options{Plan: p, Dir: dir, Cache: cache, Output: program}); err != nil {
		return nil, err
	}
	in, err := json.Marshal(list)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	files, err := newProgramFiles(tmp)
	if err != nil {
		return nil, errs.Wrap(op, err)
	}
	defer files.close()
	args := []string{"examples", "-dir", dir, "-results=3", "-running=4"}
	for name, value := range params {
		args = append(args, "-param", name+"="+value)
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stdin, cmd.ExtraFiles = dir, bytes.NewReader(in), []*os.File{files.results, files.running}
	cmd.Env = cmd.Environ()
	for name, value := range llmEnv {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	err = cmd.Run()
	out, rerr := os.ReadFile(files.results.Name())
	if rerr != nil {
		return nil, errs.Wrap(op, errors.Join(err, rerr))
	}
	_, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil || err != nil && !exited:
		return nil, errs.Wrap(op, errors.Join(err, ctx.Err()))
	case err != nil && len(out) > 0: // the process has printed the error
		return nil, errs.E(errs.Internal, op, "%s: %s", p.Name, strings.TrimSpace(output.String()))
	}
	if _, err := output.WriteTo(stderr); err != nil { // log output of the steps
		return nil, errs.Wrap(op, err)
	}
	if len(out) == 0 {
		return nil, files.exitError(op, p.WithBaseDir(displayDir), err)
	}
	var results []local.ExampleResult
	if err := json.Unmarshal(out, &results); err != nil {
		return nil, errs.E(errs.Internal, op, "%s: the pipeline process returned invalid results: %w", p.Name, err)
	}
	return results, nil
}
