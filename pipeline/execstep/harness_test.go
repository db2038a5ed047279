package execstep_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/execstep"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/servers"
)

// folder is the directory of a pipeline under test.
type folder struct {
	*testing.T
	dir     string
	program engine.Program
	options local.Options
}

// newFolder returns a folder with three input rows, and a contract for the integer x.
func newFolder(t *testing.T) *folder {
	f := &folder{T: t, dir: t.TempDir(), program: stock.Program()}
	f.write("in.csv", "n\n1\n2\n3\n")
	f.writeContract("{name: x, logicalType: integer, required: true}")
	return f
}

func usePython(t *testing.T) { t.Setenv(execstep.PythonVariable, servers.Python(t)) }

func (f *folder) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *folder) write(name, text string) {
	path := filepath.Join(f.dir, name)
	f.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)))
}

func (f *folder) writeContract(properties string) {
	f.write("out.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: out, properties: ["+properties+"]}]}")
}

// writeStep writes the function f, whose argument is named rows. It hides pandas, which pyarrow is slow to import.
func (f *folder) writeStep(body string) {
	f.write("pandas.py", "raise ImportError")
	f.write("step.py", "import os, sys, time, pyarrow as pa\ndef f(rows, **settings):\n    "+body+"\n")
}

func (f *folder) writeNumbers(count int) {
	text := []byte("n\n")
	for n := range count {
		text = fmt.Appendln(text, n)
	}
	f.write("in.csv", string(text))
}

func (f *folder) read(name string) string {
	f.Helper()
	text, err := os.ReadFile(filepath.Join(f.dir, name))
	f.must(err)
	return string(text)
}

func pythonStep(keys string) string {
	return `@step("step.py:f", input=[n], output="out.yaml"` + keys + ")"
}

func pipelineOf(step string) string {
	return "@source(\"file://in.csv\")\n\n" + step + "\n\n@sink(\"file://out.csv\")\n\n@dlq(\"file://rejected.jsonl\")\n"
}

func (f *folder) compile(dsl string) (*compile.Result, error) {
	r, err := compile.Source(f.Context(), f.dir, "test.dsl", []byte(dsl))
	if err == nil && r.Diags.HasErrors() {
		err = errors.New(r.Diags.Render())
	}
	return r, err
}

func (f *folder) run(ctx context.Context, dsl string) error {
	r, err := f.compile(dsl)
	if err == nil {
		_, err = local.Run(ctx, r.Plans[0], f.dir, nil, f.program, f.options)
	}
	return err
}

// expect runs a pipeline, and looks for texts in its error or else in its rows and dead letters.
func (f *folder) expect(dsl string, texts ...string) (got string) {
	f.Helper()
	if err := f.run(f.Context(), dsl); err != nil {
		got = "failed: " + err.Error()
	} else {
		got = f.read("out.csv") + f.read("rejected.jsonl")
	}
	for _, want := range texts {
		if !strings.Contains(got, want) {
			f.Errorf("got\n%.3000s\nwant %q in it", got, want)
		}
	}
	return got
}
