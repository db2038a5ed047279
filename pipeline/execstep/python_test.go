package execstep_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/gostep"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/scripttest"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/wait"
)

var update = flag.Bool("update", false, "update the script with the pipeline's actual results")

func TestEveryMode(t *testing.T) {
	usePython(t)
	scripttest.Check(t, "testdata/rows.txt", *update, func(*testing.T, scripttest.Mode) {})
}

func TestConversions(t *testing.T) {
	if out, err := exec.CommandContext(t.Context(), servers.Python(t), "-B", "-m", "unittest", "testdata/test_runner.py").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestMisbehavingFunctions(t *testing.T) {
	usePython(t)
	for name, c := range map[string][]string{
		"exits":          {"sys.exit(0)", "failed", "ended without answering: exit status 0"},
		"leaves a child": {"time.sleep(9999) if os.fork() == 0 else os.kill(os.getpid(), 9)", "failed", "signal: killed"},
		"wrong type":     {"return [1.9, 2, 3]", "failed", `column "x" has type double instead of int64`},
		"too few rows":   {"return [1, 2]", "failed", `column "x" has 2 values for 3 rows`},
		"syntax error":   {"return (", "failed", "load step.py:f: SyntaxError"},
		"unknown name":   {"return typo", "failed", "NameError at step.py:3"},
		"null":           {"return [1, None, 3]", "n,x\n1,1\n3,3\n", `"rule":"required","field":"x"`},
		"cancelled":      {"return g(rows['n'].to_pylist())\nimport asyncio\nasync def g(n):\n  if 2 in n: raise asyncio.CancelledError\n  return n", "n,x\n1,1\n3,3\n", "cancelled"},
		"all of a few":   {"raise KeyError('\\ud800')", "n,x\n{", `"original":"3"`},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFolder(t)
			f.writeStep(c[0])
			f.expect(pipelineOf(pythonStep("")), c[1:]...)
		})
	}
}

func TestProcessesAgreeOnHashes(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.writeStep("return [hash('a'), hash(b'a'), int(''.join(set('123456789')))]")
	dsl := pipelineOf(pythonStep(""))
	f.expect(dsl, f.expect(dsl, "\n3,"))
}

func TestModelsPickledByTheScript(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.writeStep(`return [early.x, find('Step').x, find('load')()]
import pickle
def find(name): return pickle.loads(f'c__main__\n{name}\n.'.encode())
def load(): return 9
class Model: x = 7
class Step: x = 8
early = find('Model')`)
	f.expect(pipelineOf(pythonStep("")), "n,x\n1,7\n2,8\n3,9\n")
}

func TestNullElements(t *testing.T) {
	usePython(t)
	for items, want := range map[string]string{"integer": "n,x\n1,7\n1,\n3,\n", "number": "n,x\n1,7\n1,\n3,\n", "integer, required: true": "n,x\n{"} {
		f := newFolder(t)
		f.writeContract("{name: x, logicalType: array, items: {logicalType: " + items + "}}")
		f.writeStep("return [[7, None], [], [None]]")
		f.expect(pipelineOf(pythonStep("")+"\n\n"+`@step("explode", field=x)`), want)
	}
}

func TestBadRowsAtTheStart(t *testing.T) {
	usePython(t)
	stream := func(step string) string {
		return "@checkpoint(every=100ms)\nScenario: s\n\n" + strings.Replace(pipelineOf(step), `in.csv"`, `in*.csv", name=in, follow=true`, 1)
	}
	small := pythonStep(", batch_size=10")
	for _, dsl := range []string{pipelineOf(small), stream(small), stream(small + " @parallel(2)")} {
		f := newFolder(t)
		f.writeNumbers(301)
		f.writeStep("return [1 // (n // 300) for n in rows['n'].to_pylist()]")
		ctx, stop := context.WithCancel(t.Context())
		f.options.Stream = local.StreamOptions{Stop: ctx.Done(), Committed: func(*checkpoint.Stream) {
			if text, err := os.ReadFile(filepath.Join(f.dir, "out.csv")); err == nil && strings.Contains(string(text), "300") {
				stop()
			}
		}}
		f.expect(dsl, "n,x\n300,1\n{")
		stop()
	}
}

func TestAStepFailsOnlyIfNoRowSucceeds(t *testing.T) {
	usePython(t)
	for body, want := range map[string]string{
		"return [1 // (n // 1999) for n in rows['n'].to_pylist()]": "n,x\n1999,1\n{",
		"return {'x': rows['n'], 'error': ['no'] * len(rows)}":     "n,x\n{",
		"return rows['typo']": "all 2000 rows were rejected, 2000 because: KeyError",
	} {
		f := newFolder(t)
		f.writeNumbers(2000)
		f.writeStep(body)
		dsl := pipelineOf(pythonStep(", batch_size=50, processes=1"))
		f.expect(dsl, want)
		f.must(os.RemoveAll(filepath.Join(f.dir, "out.csv"))) // a run that rejects every row does not replace an output
		f.options.RunSlice = (&taskstest.Cluster{Workers: 2, Tasks: 8}).RunSlice
		f.expect(dsl, want)
	}
}

func TestPrintingGoesToTheLog(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	log, err := os.Create(filepath.Join(f.dir, "log"))
	f.must(err)
	defer log.Close()
	defer func(stderr *os.File) { os.Stderr = stderr }(os.Stderr)
	os.Stderr = log
	f.writeStep("print('x' * 2_000_000); os.write(1, b'native'); return rows['n']")
	f.expect(pipelineOf(pythonStep("")), "n,x\n1,1\n2,2\n3,3\n")
	if got := f.read("log"); len(got) != 2_000_007 {
		t.Errorf("the log has %d bytes", len(got))
	}
}

func TestCancellingKillsAHangingStep(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.writeStep("os.symlink(f'/proc/{os.getpid()}', 'process'); time.sleep(9999)")
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- f.run(ctx, pipelineOf(pythonStep(""))) }()
	exists := func() error {
		_, err := os.Stat(filepath.Join(f.dir, "process"))
		return err
	}
	wait.For(ctx, t, "the step to hang", exists)
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) || exists() == nil {
		t.Errorf("the run ended with %v, and looking for its process gave %v", err, exists())
	}
}

func TestClusterErrorsQuoteNoRows(t *testing.T) {
	usePython(t)
	for onError, want := range map[string]string{"fail": "reject row: step", "skip": "all 200 rows were rejected"} {
		f := newFolder(t)
		f.writeNumbers(200)
		f.writeStep("raise ValueError('private')")
		f.options.RunSlice = func(ctx context.Context, job engine.Job) (*engine.Outcome, error) {
			job.RedactErrors, job.Env.Host.Local = true, false
			r, err := engine.New(job)
			if err != nil {
				return nil, err
			}
			return r.Run(ctx)
		}
		if got := f.expect(pipelineOf(pythonStep(", on_error="+onError)), want); strings.Contains(got, "private") {
			t.Errorf("the error quotes the exception: %s", got)
		}
	}
}

func TestSettingsAndSecrets(t *testing.T) {
	usePython(t)
	t.Setenv("RUNINK_SECRET_OTHER", "hidden")
	f := newFolder(t)
	f.options.Secrets = map[string]string{"key": "shown"}
	f.writeContract("{name: x, logicalType: string}")
	f.writeStep("return [f'{len(rows)} {settings} {[v for v in os.environ.values() if v in (\"shown\", \"hidden\")]}'] * len(rows)")
	step := pythonStep(`, batch_size=2, a=0.5, b="7", c=[9007199254740993, true, word], d="${p}", e="x${p}", `+"`timeout`=1") + ` @secret("key", as="env:KEY")`
	f.expect("@param(\"p\", type=float, default=2)\nScenario: s\n\n"+pipelineOf(step),
		`2,"2 {'a': 0.5, 'b': '7', 'c': [9007199254740993, True, 'word'], 'd': 2.0, 'e': 'x2', 'timeout': 1} ['shown']"`, `3,"1 {`)
}

func TestPythonSpellingsInAnAsyncStep(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.writeContract("{name: x, logicalType: object}")
	f.writeStep("return g(**settings)\nasync def g(a): return [{'last': a.pop(), 'a': repr(a)}]")
	f.expect(pipelineOf(pythonStep(`, batch_size=1, a=[False, None, "True", -.5, 2., True]`)),
		`3,"{""last"":true,""a"":""[False, None, 'True', -0.5, 2.0]""}"`)
}

func TestStepTakesWholeGroups(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.writeNumbers(50_000)
	f.writeStep("return [len(g) * 10 + g[-1]['half'] % 10 for g in rows['n'].to_pylist()]")
	const groups = "@step(\"sql\")\n\"\"\"\nSELECT n % 2 AS k, list({half: n // 2} ORDER BY n) AS n FROM \"in\" GROUP BY k ORDER BY k\n\"\"\"\n\n"
	f.expect("Scenario: Groups\n\n"+pipelineOf(groups+pythonStep("")+"\n\n"+`@step("select", fields=[k, x])`), "k,x\n0,250009\n1,250009\n")
}

func TestBinaryColumns(t *testing.T) {
	usePython(t)
	const property = "{name: %s, logicalType: string, customProperties: [{property: runinkStored, value: %s}]}"
	for stored, want := range map[string][]string{
		"bytes":   {"\\x00ff,\\xff00\n,\n\\x01,\\x01\n{", `"field":"n"`},
		"bytes 2": {"\\x00ff,\\xff00\n,\n{", "requires 2"},
		"binary":  {`ab,\x6261`},
	} {
		f := newFolder(t)
		f.writeContract(fmt.Sprintf(property, "n", stored))
		f.write("in.yaml", f.read("out.yaml"))
		f.writeContract(fmt.Sprintf(property, "x", "bytes"))
		f.write("in.json", `[{"n":"\\x00ff"},{},{"n":"\\x01"},{"n":"ab"}]`)
		f.writeStep("return [b and b[::-1] for b in rows['n'].to_pylist()]")
		f.expect(strings.Replace(pipelineOf(pythonStep("")), `in.csv")`, `in.json") @contract("in.yaml")`, 1), want...)
	}
}

// Each column goes to Python objects and back.
func TestAllTypes(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	var properties, names, first, second []string
	types := map[string]string{} // set in the plan, because a YAML contract cannot name them all
	for i, c := range [][3]string{
		{"int8", "-128", "127"},
		{"int64", "9007199254740993", "-9223372036854775808"},
		{"uint64", "18446744073709551615", "0"},
		{"uint16", "65535", "1"},
		{"float32", "0.1", "-1"},
		{"float64", "0.1", "1e300"},
		{"bool", "true", "false"},
		{"string", `""`, `"é\u0000😀"`},
		{"time", `"1969-12-31T23:59:59.999999Z"`, `"9999-01-01T00:00:00Z"`},
		{"duration", `"-1.5s"`, `"1h"`},
		{"decimal(2)", "-0.01", "9999999999999999.99"},
		{"decimal(38,2)", "-123456789012345678901234567890.12", "1"},
		{"[]float64", "[0.5,1]", "[]"},
		{"[]string", `["a",""]`, `["\""]`},
		{"json", `{"a":[1,null]}`, `"x"`},
	} {
		name := fmt.Sprint("in_", i)
		properties = append(properties, "{name: "+name+", logicalType: string}")
		types[name], types[fmt.Sprint("out_", i)] = c[0], c[0]
		names, first, second = append(names, name), append(first, fmt.Sprintf("%q:%s", name, c[1])), append(second, fmt.Sprintf("%q:%s", name, c[2]))
	}
	f.writeContract(strings.Join(properties, ","))
	f.write("in.yaml", f.read("out.yaml"))
	f.write("out.yaml", strings.ReplaceAll(f.read("in.yaml"), "in_", "out_"))
	f.write("in.jsonl", strings.Repeat("{"+strings.Join(first, ",")+"}\n{}\n{"+strings.Join(second, ",")+"}\n", 4)+`{"in_8":"2026-01-01T00:00:00.000000001Z"}`+"\n")
	f.writeStep("rows.validate(full=True); return {name.replace('in_', 'out_'): values for name, values in rows.to_pydict().items()}")
	for _, size := range []int{1, 100} {
		dsl := pipelineOf(fmt.Sprintf(`@step("step.py:f", input=[%s], output="out.yaml", batch_size=%d)`, strings.Join(names, ", "), size))
		r, err := f.compile(strings.NewReplacer(`in.csv")`, `in.jsonl") @contract("in.yaml")`, "out.csv", "out.jsonl").Replace(dsl))
		f.must(err)
		for _, schema := range r.Plans[0].Schemas {
			for i, field := range schema.Fields {
				schema.Fields[i].Type = types[field.Name]
			}
		}
		_, err = local.Run(t.Context(), r.Plans[0], f.dir, nil, f.program, f.options)
		f.must(err)
		for line := range strings.Lines(f.read("out.jsonl")) {
			if in, out, _ := strings.Cut(line, `,"out_0"`); in+"}\n" != `{"in_0"`+strings.ReplaceAll(out, "out_", "in_") {
				t.Errorf("the values have changed: %s", line)
			}
		}
		if got := f.read("rejected.jsonl"); strings.Count(got, "\n") != 1 || !strings.Contains(got, "microseconds") {
			t.Errorf("want only the row with nanoseconds rejected, got\n%s", got)
		}
	}
}

func TestSameStepInGo(t *testing.T) {
	usePython(t)
	type in struct{ N int64 }
	type out struct{ N, X int64 }
	f := newFolder(t)
	f.writeNumbers(60_000)
	f.writeContract("{name: n, logicalType: integer, required: true}")
	f.write("in.yaml", f.read("out.yaml"))
	f.writeContract("{name: x, logicalType: integer, required: true, logicalTypeOptions: {maximum: 4000}}")
	f.writeStep("ns = rows['n'].to_pylist(); assert all(n % 997 for n in ns), 'a multiple'; return [5000 // (n % 997) for n in ns]")
	dsl := strings.Replace(pipelineOf(pythonStep("")), `in.csv")`, `in.csv") @contract("in.yaml")`, 1)
	inPython := f.expect(dsl, "\n2,2500\n", `"kind":"step"`, `"kind":"contract"`)

	r, err := f.compile(dsl)
	f.must(err)
	p := r.Plans[0]
	p.Find("f").Step = &plan.Step{Kind: plan.StepMap, Func: "F"}
	for _, schema := range p.Schemas {
		for i, field := range schema.Fields {
			schema.Fields[i].GoName = strings.ToUpper(field.Name)
		}
	}
	f.program.Steps = map[string]operator.Bind{"f": gostep.Map(func(_ *sdk.Context, row *in, result *out) error {
		if row.N%997 == 0 {
			return errors.New("AssertionError: a multiple")
		}
		*result = out{row.N, 5000 / (row.N % 997)}
		return nil
	})}
	_, err = local.Run(t.Context(), p, f.dir, nil, f.program, f.options)
	f.must(err)
	rejected, sameRows := strings.CutPrefix(inPython, f.read("out.csv"))
	if !sameRows || !slices.Equal(slices.Sorted(strings.Lines(rejected)), slices.Sorted(strings.Lines(f.read("rejected.jsonl")))) {
		t.Errorf("the results differ; the rows are equal: %t", sameRows)
	}
}

func TestTasksShareTheLoadedModel(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.writeNumbers(20_000)
	f.write("step.py", "class f:\n  def __init__(self): open('loaded', 'a').write('x')\n  def __call__(self, rows): return rows['n']\n")
	cluster := &taskstest.Cluster{Workers: 2, Tasks: 8}
	f.options.RunSlice = cluster.RunSlice
	dsl := pipelineOf(pythonStep(", processes=1"))
	f.expect(dsl, "\n19999,19999\n")
	processes := 3
	for _, stage := range cluster.Report.Stages {
		processes += int(stage.Speculative) // The attempt that loses is interrupted, which ends its process.
	}
	if loads := len(f.read("loaded")); loads > processes {
		t.Errorf("%d processes loaded the model %d times", processes, loads)
	}
	r, err := f.compile(dsl)
	f.must(err)
	if stages, whyNot, err := engine.PlannedStages(r.Plans[0], f.dir, nil); err != nil || whyNot != "" || strings.Contains(fmt.Sprint(stages), "one task,") {
		t.Errorf("the step is not divided into tasks: %v, %q, %v", stages, whyNot, err)
	}
}

func TestDerivedColumnsAreMasked(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.writeContract("{name: n, logicalType: string, tags: [pii]}, {name: id, logicalType: string}")
	f.write("in.yaml", f.read("out.yaml"))
	f.write("in.csv", "n,id\nprivate,public\n")
	f.writeContract("{name: x, logicalType: string}")
	f.writeStep("assert rows.schema.names == ['n']; return rows['n']")
	dsl := strings.NewReplacer(`in.csv")`, `in.csv") @contract("in.yaml")`, `out.csv"`, `out.csv", mask=true`).Replace(pipelineOf(pythonStep("")))
	if got := f.expect(dsl, ",public,"); strings.Contains(got, "private") {
		t.Errorf("got %s", got)
	}
}

func TestExampleModel(t *testing.T) {
	usePython(t)
	f := newFolder(t)
	f.must(os.CopyFS(f.dir, os.DirFS("../../examples/classify")))
	r, err := compile.Compile(t.Context(), "../../examples/classify/classify.dsl")
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	results, err := local.RunExamples(t.Context(), r.Plans[0], r.Dir, nil, f.program, nil, r.Examples[0])
	if err != nil || len(results) != 3 || slices.ContainsFunc(results, func(r local.ExampleResult) bool { return !r.OK }) {
		t.Errorf("examples: %+v, %v", results, err)
	}
	heldOut, err := os.ReadFile("../../examples/tickets/data/held-out.csv")
	f.must(err)
	f.write("in.csv", strings.Replace(string(heldOut), "topic", "expected", 1))
	f.expect(pipelineOf(`@step("topics.py:Classify", input=[subject, body], output="contracts/topic.odcs.yaml", model="model.json")

@step("aggregate", key=[], accurate="count_if(topic == expected) >= 12", n="count()")`), "true,16\n")
}
