package execstep_test

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/builder"
	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/tools/testenv"
)

func TestMain(m *testing.M) {
	if len(os.Args) != 3 || os.Args[1] != "serve" {
		m.Run()
	} else if err := serve(os.Args[2]); !errors.Is(err, io.EOF) {
		log.Fatal(err)
	}
}

// serve is an exec step that copies n to x, with the given fault.
func serve(fault string) error {
	fields := []plan.Field{{Name: "x", Type: "int64"}}
	switch fault {
	case "type":
		fields[0].Type = "float64"
	case "name":
		fields[0].Name = "y"
	case "index":
		fields = append(fields, plan.Field{Name: "row", Type: "int64"})
	}
	out := arrow.NewEncoder(os.NewFile(4, "answers"), fields, false, nil)
	in, err := arrow.NewDecoder(os.NewFile(3, "requests"), []plan.Field{{Name: "n", Type: "int64"}})
	for err == nil {
		var b vector.Batch
		if _, err = in.Read(&b); err != nil {
			return errors.Join(err, out.Close())
		}
		b.Cols = append(b.Cols, b.Cols[0])
		switch {
		case b.Len == 0:
		case fault == "few":
			b.Len = 0
		case fault == "twice":
			err = out.Write(&b)
		case fault == "exit":
			os.Exit(7)
		}
		err = errors.Join(err, out.Write(&b))
	}
	return err
}

func TestPrograms(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]string{
		"[SELF, serve, none]":         "n,x\n1,1\n2,2\n3,3\n",
		"[SELF, serve, type]":         `column "x" has type float64 instead of int64`,
		"[SELF, serve, name]":         `unexpected column "y"`,
		"[SELF, serve, index]":        "not the index of one of the 3 input rows",
		"[SELF, serve, few]":          "returned 0 rows for 3 input rows",
		"[SELF, serve, twice]":        "more than one batch",
		"[SELF, serve, exit]":         "exit status 7",
		`["./text.sh"]`:               "exchange a batch",
		`["/missing"]`:                "no such file",
		"[sleep, 9999], timeout=10ms": "did not answer within 10ms",
	} {
		t.Run(command, func(t *testing.T) {
			f := newFolder(t)
			f.write("text.sh", "#!/bin/sh\necho this is not Arrow >&4; sleep 9999\n")
			f.expect(pipelineOf(`@step("exec", input=[n], output="out.yaml", command=`+strings.Replace(command, "SELF", fmt.Sprintf("%q", self), 1)+")"), want)
		})
	}
}

// A cluster retries a slice unless its error is Invalid.
func TestCrashesCanBeRetried(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for script, want := range map[string]errs.Kind{"exit 1": errs.Invalid, "kill -9 $$": errs.Internal, self + " serve exit": errs.Internal} {
		f := newFolder(t)
		f.write("step.sh", script)
		if err := f.run(t.Context(), pipelineOf(`@step("exec", input=[n], output="out.yaml", command=[sh, "step.sh"])`)); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want the kind %v", script, err, want)
		}
	}
}

func TestExitStatusAfterLastAnswer(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for end, succeeds := range map[string]bool{"exit 0": true, "exit 3": false, "kill -9 $$": true} {
		f := newFolder(t)
		f.write("step.sh", self+" serve none; "+end)
		err := f.run(t.Context(), pipelineOf(`@step("exec", input=[n], output="out.yaml", command=[sh, "step.sh"])`))
		if _, missing := os.Stat(filepath.Join(f.dir, "out.csv")); (err == nil) != succeeds || (missing == nil) != succeeds {
			t.Errorf("%s: got %v, and %v for the output", end, err, missing)
		}
	}
}

func TestCompileErrors(t *testing.T) {
	f := newFolder(t)
	f.writeStep("pass")
	for step, want := range map[string]string{
		`@step("step.py")`:                         "does not name a function or a class",
		`@step("step.py:f")`:                       "requires input=",
		`@step("step.py:f", input=[n])`:            "requires output=",
		`@step("step.py:f", input=[m])`:            `has no column "m"`,
		`@step("other.py:f")`:                      "cannot read other.py",
		`@step("exec")`:                            "requires command=",
		pythonStep(`, files=["../x"]`):             "outside the pipeline's directory",
		pythonStep(", processes=0"):                "must be a positive integer",
		pythonStep(", key=[n]"):                    "cannot join or group rows",
		pythonStep(`, a="${missing}"`):             "missing",
		pythonStep("") + "\n\n" + pythonStep(""):   `adds column "x", which already exists`,
		pythonStep("") + ` @egress("example.org")`: "expected HOST:PORT",
		pythonStep("") + ` @secret("a")`:           "only from an environment variable",
		pythonStep("") + ` @retry(1)`:              "@retry is not allowed",
		pythonStep("") + ` @contract("out.yaml")`:  "takes its contract from output=",
		`@step("limit", n=1) @requires(system=ml)`: "system= applies only to",
	} {
		f.expect(pipelineOf(step), "failed", want)
	}
}

func TestBundleCarriesFiles(t *testing.T) {
	f := newFolder(t)
	for _, name := range []string{"step.py", "helper.py", ".#step.py", "model/a/weights", "model/.git/x", "model/.env", "model/.libs/x", "model/a/.zattrs", "model/__pycache__/x", "notes.txt"} {
		f.write(name, "")
	}
	f.must(os.Symlink("../notes.txt", filepath.Join(f.dir, "model/link")))
	build := func() *bundle.Bundle {
		r, err := f.compile("@requires(system=ml)\nScenario: s\n\n" + pipelineOf(pythonStep(", files=[model]")+" @requires(gpu=1)"))
		f.must(err)
		_, err = builder.Bundle(t.Context(), r.Plans[0], f.dir, t.TempDir(), filepath.Join(f.dir, "bundle"))
		f.must(err)
		b, err := bundle.Read(strings.NewReader(f.read("bundle")))
		f.must(err)
		return b
	}
	b := build()
	if want := []string{"helper.py", "model/.libs/x", "model/a/.zattrs", "model/a/weights", "model/link", "step.py"}; !slices.Equal(b.Files, want) {
		t.Errorf("got the files %q, want %q", b.Files, want)
	}
	if x := b.Plan.Find("f").Step.External; x.System != "ml" || x.Processes != 1 {
		t.Errorf("got %+v", x)
	}
	if got := fmt.Sprint(b.Plan.Columns); !strings.Contains(got, "{f x [{in n}]") {
		t.Errorf("got the lineage %s", got)
	}
	f.write("model/a/weights", "retrained")
	if build().Plan.CodeDigest == b.Plan.CodeDigest {
		t.Error("the code digest does not cover the model")
	}
}
