package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// events returns the events of a package with one passing test, one skipped test, and one test that fails after a
// lot of output.
func events() string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line(`{"Action":"output","Package":"github.com/runink/runink/a","Test":"TestSkip","Output":"    a_test.go:1: no device\n"}`)
	line(`{"Action":"skip","Package":"github.com/runink/runink/a","Test":"TestSkip"}`)
	line(`{"Action":"pass","Package":"github.com/runink/runink/a","Test":"TestGood"}`)
	line(`{"Action":"output","Package":"github.com/runink/runink/a","Test":"TestBad","Output":"    a_test.go:7: the cause\n"}`)
	for i := range 100 {
		line(`{"Action":"output","Package":"github.com/runink/runink/a","Test":"TestBad","Output":"        console %d\n"}`, i)
	}
	line(`{"Action":"fail","Package":"github.com/runink/runink/a","Test":"TestBad","Elapsed":1.5}`)
	line(`{"Action":"fail","Package":"github.com/runink/runink/a","Elapsed":2.5}`)
	line(`{"Action":"output","Package":"github.com/runink/runink/b","Output":"panic: early\n"}`)
	line(`{"Action":"fail","Package":"github.com/runink/runink/b","Elapsed":0.5}`)
	return b.String()
}

func TestSummary(t *testing.T) {
	var out strings.Builder
	tl := newTally(&out, false)
	if _, err := tl.read(strings.NewReader(events()), source{prefix: "(vm) "}); err != nil {
		t.Fatal(err)
	}
	out.Reset()
	if status := tl.summary([]requiredTest{{"TestGood", "good"}, {"TestOther", "other"}}, false); status != 1 {
		t.Errorf("status %d with failures, want 1", status)
	}
	text := out.String()
	for _, want := range []string{
		"pass     TestGood", "not run  TestOther", "(vm) a TestSkip: a_test.go:1: no device",
		"FAILED (vm) a TestBad\n    a_test.go:7: the cause\n    … 60 lines omitted …\n        console 60\n",
		"console 99\n", "FAILED (vm) b\npanic: early\n", "failed:\n  (vm) a TestBad\n  (vm) b\n", "2.5 s (vm) a\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the summary does not contain %q:\n%s", want, text)
		}
	}
	if strings.Contains(text, "console 59\n") {
		t.Error("more than the last lines are repeated")
	}
	if !strings.HasSuffix(text, "\n1 passed, 2 failed, 1 skipped\n") {
		t.Errorf("last line: %q", text[max(0, len(text)-60):])
	}
}

// If all parts ran, a required test that was skipped or did not run is counted and listed as a failure. If only some
// parts ran, the summary just reports its state.
func TestRequiredTestsMustRun(t *testing.T) {
	result := func(test, action string) string {
		return fmt.Sprintf(`{"Action":%q,"Package":"github.com/runink/runink/a","Test":%q}`+"\n", action, test)
	}
	good := result("TestGood", "pass")
	for name, tt := range map[string]struct {
		events, required string
		partial          bool
		status           int
		want             []string
	}{
		"passed":                   {good, "TestGood", false, 0, []string{"1 passed, 0 failed, 0 skipped"}},
		"passed in the named part": {good, "(vm) a TestGood", false, 0, []string{"1 passed, 0 failed, 0 skipped"}},
		"passed in another part":   {good, "(fuzz) a TestGood", false, 1, []string{"not run  (fuzz) a TestGood", "failed:\n  required test (fuzz) a TestGood\n", "1 passed, 1 failed, 0 skipped"}},
		"not run":                  {good, "TestGone", false, 1, []string{"not run  TestGone", "FAILED required test TestGone\n", "required.go", "1 passed, 1 failed, 0 skipped"}},
		"skipped":                  {good + result("TestSkip", "skip"), "TestSkip", false, 1, []string{"skip     TestSkip", "failed:\n  required test TestSkip\n", "1 passed, 1 failed, 1 skipped"}},
		"skipped, later passed":    {result("TestGood", "skip") + good, "TestGood", false, 0, []string{"pass     TestGood"}},
		"passed, later skipped":    {good + result("TestGood", "skip"), "TestGood", false, 0, []string{"pass     TestGood"}},
		"failed is counted once":   {good + result("TestBad", "fail"), "TestBad", false, 1, []string{"fail     TestBad", "1 passed, 1 failed, 0 skipped"}},
		"not run in some parts":    {good, "TestGone", true, 0, []string{"not run  TestGone", "1 passed, 0 failed, 0 skipped"}},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			tl := newTally(&out, false)
			if _, err := tl.read(strings.NewReader(tt.events), source{prefix: "(vm) "}); err != nil {
				t.Fatal(err)
			}
			if status := tl.summary([]requiredTest{{tt.required, "what"}}, !tt.partial); status != tt.status {
				t.Errorf("status %d, want %d", status, tt.status)
			}
			for _, want := range tt.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("the summary does not contain %q:\n%s", want, out.String())
				}
			}
		})
	}
}

func TestEmptyRunFails(t *testing.T) {
	if newTally(&strings.Builder{}, false).summary(nil, true) == 0 {
		t.Error("a run without any test counts as passed")
	}
}

// Tests with the same name are distinguished by part and package.
func TestRequiredFuzzTargets(t *testing.T) {
	for name, tt := range map[string]struct{ mark, pkg string }{
		"its seeds, with the unit tests": {"", "internal/node/nodecfg"},
		"the same name elsewhere":        {"(fuzz) ", "pipeline/lang"},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			tl := newTally(&out, false)
			result := fmt.Sprintf(`{"Action":"pass","Package":"github.com/runink/runink/%s","Test":"FuzzParse"}`, tt.pkg)
			if _, err := tl.read(strings.NewReader(result), source{prefix: tt.mark}); err != nil {
				t.Fatal(err)
			}
			p := requiredTest{"(fuzz) internal/node/nodecfg FuzzParse", "what"}
			if tl.summary([]requiredTest{p}, true) == 0 {
				t.Errorf("the result was counted for %s:\n%s", p.test, out.String())
			}
		})
	}
}

// A fuzz target runs as it does in `make test`, and its result has the name that requiredTests uses.
func TestFuzzTarget(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Chdir("../..")
	p := &fuzzPackage{module: ".", dir: "internal/node/nodecfg", targets: []string{"FuzzParse"}}
	if err := buildFuzz(t.Context(), []*fuzzPackage{p}, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	events, err := fuzzTarget(t.Context(), p, "FuzzParse", t.TempDir())
	if err != nil {
		t.Fatalf("%v\n%s", err, events)
	}
	var out strings.Builder
	tl := newTally(&out, false)
	if _, err := tl.read(bytes.NewReader(events), source{prefix: "(fuzz) "}); err != nil {
		t.Fatal(err)
	}
	if tl.byTest["(fuzz) internal/node/nodecfg FuzzParse"] == "" {
		t.Errorf("no result with the expected name: %v\n%s", tl.byTest, events)
	}
}
