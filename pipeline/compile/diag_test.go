package compile

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/lang"
)

// A step whose imports nobody provides, or that no module is around, is told what to type,
// once. The sdk is there for every module, also where the go command may write and fetch.
func TestMissingModule(t *testing.T) {
	t.Setenv("GOFLAGS", "-mod=mod")
	t.Setenv("GOPROXY", "off")
	const (
		module = "module example.com/m\n\ngo 1.26\n"
		hint   = "hint: run it in the .dsl's folder"
	)
	step := func(ip, params, body string) string {
		return "package m\n\nimport (\n\t\"example.com/m/contracts\"\n\t\"" + ip + "\"\n)\n\nfunc Act(" + params + ") (contracts.Row, error) { " + body + " }\n"
	}
	for name, tc := range map[string]struct {
		module, steps string
		says          []string // none: it compiles
	}{
		"a module that is not required": {
			module, step("example.org/absent", "r contracts.Row", "return absent.Do(r)"),
			[]string{"steps.go:5:2: error[E301]", hint + ": go get example.org/absent\n"},
		},
		"the sdk, which is carried": {
			module, step(sdkPath, "ctx *sdk.Context, r contracts.Row", "return r, nil"), nil,
		},
		"the sdk, required from where it is not": {
			module + "\nrequire " + sdkPath + " v0.3.0\n\nreplace " + sdkPath + " => ../nowhere\n",
			step(sdkPath, "ctx *sdk.Context, r contracts.Row", "return r, nil"), nil,
		},
		"no module": {
			"", step("fmt", "r contracts.Row", "return r, fmt.Errorf(\"no\")"),
			[]string{"go.mod: error[E302]: there is none beside the .dsl or above", "hint: run go mod init PATH beside the .dsl"},
		},
		"no module, and nothing to import": {
			"", "package m\n\ntype Row struct {\n\tN int `json:\"n\"`\n}\n\nfunc Act(r Row) (Row, error) { return r, nil }\n",
			[]string{"go.mod: error[E302]: there is none beside the .dsl or above", "hint: run go mod init PATH beside the .dsl"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range map[string]string{
				"go.mod":           tc.module,
				"contracts/row.go": "package contracts\n\ntype Row struct {\n\tN int `json:\"n\"`\n}\n",
				"steps.go":         tc.steps,
				"p.dsl":            "@herd(\"h\") @owner(\"a@b.c\")\nFeature: F\n\n  Scenario: S\n\n    @source(\"file://in.jsonl\", name=\"in\", on_error=fail) @contract(\"contracts.Row\")\n    Given rows\n\n    @step(\"Act\") @dlq(\"file://bad.jsonl\")\n    When done\n\n    @step(\"Act\", name=\"again\")\n    When done\n\n    @dlq(\"file://worse.jsonl\", from=\"again\")\n\n    @sink(\"file://out.jsonl\", on_error=fail)\n    Then kept\n\n    Examples: again\n      | n | -> n  |\n      | 1 | !step |\n",
			} {
				if text == "" {
					continue
				}
				file := filepath.Join(dir, name)
				if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			r, err := Compile(t.Context(), filepath.Join(dir, "p.dsl"))
			if err != nil {
				t.Fatal(err)
			}
			got := r.Diags.Render()
			if hints := strings.Count(got, "hint:"); hints != min(len(tc.says), 1) {
				t.Errorf("%d next steps for one thing that is missing:\n%s", hints, got)
			}
			for _, want := range tc.says {
				if !strings.Contains(got, want) {
					t.Errorf("it says, without %q:\n%s", want, got)
				}
			}
		})
	}
}

// Every way to be wrong is told as these files show, and nothing is compiled.
func TestDiagnostics(t *testing.T) {
	files, err := filepath.Glob(filepath.Join("testdata", "diag", "*.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	more, err := filepath.Glob(filepath.Join("testdata", "diag", "*", "*.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	if files = append(files, more...); len(files) < 8 {
		t.Fatalf("only %v", files)
	}
	codes := map[lang.Code]bool{}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".dsl"), func(t *testing.T) {
			before := listing(t, filepath.Dir(file))
			r, err := Compile(t.Context(), file)
			if err != nil {
				t.Fatal(err)
			}
			if !r.Diags.HasErrors() || r.Plans != nil {
				t.Errorf("%d plans of a broken pipeline", len(r.Plans))
			}
			for _, d := range r.Diags.Sorted() {
				codes[d.Code] = true
				if d.Pos.Line == 0 && d.Pos.File == "" {
					t.Errorf("no place: %+v", d)
				}
				if d.Hint == "" {
					t.Errorf("no next step: %s %s %s", lang.Place(d.Pos), d.Code, d.Message)
				}
			}
			if after := listing(t, filepath.Dir(file)); after != before {
				t.Errorf("compiling changed the folder:\n%s\n%s", before, after)
			}
			golden(t, strings.TrimSuffix(file, ".dsl")+".stderr", []byte(r.Diags.Render()))
		})
	}
	if t.Failed() {
		return
	}
	for _, c := range []lang.Code{
		lang.CodeLine, lang.CodeUnclosed, lang.CodeString, lang.CodeArgs, lang.CodeTable, lang.CodeAnnotation,
		lang.CodeKey, lang.CodeValue, lang.CodeBlock, lang.CodeMisplaced, lang.CodeStream, lang.CodeAmbiguous, lang.CodeStep,
		lang.CodeField, lang.CodeType, lang.CodeSignature, lang.CodeRouting, lang.CodeFailure, lang.CodeExpr, lang.CodeDuplicate,
		lang.CodeParam, lang.CodeContract, lang.CodeSchema, lang.CodePlacement, lang.CodeExamples, lang.CodeURI, lang.CodeGo, lang.CodeNotBuilt, lang.CodePII,
	} {
		if !codes[c] {
			t.Errorf("no file shows %s", c)
		}
	}
}

func listing(t *testing.T, dir string) string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, e := range entries {
		b.WriteString(e.Name() + "\n")
	}
	return b.String()
}

// A Go file that does not parse is reported with its place, and so is the rest.
func TestGoSyntaxErrorHidesNothing(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":         "module example.com/x\n\ngo 1.26\n",
		"steps.go":       "package x\n\nfunc Syntax( {\n",
		"contracts/c.go": "package contracts\n\ntype Row struct{ N int }\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	src := "@source(\"file://a.csv\") @contract(\"contracts.Row\")\n\n@step(\"Syntax\")\n\n@step(\"filter\", from=\"a\", where=\"m > 0\")\n\n@sink(\"file://b.csv\")\n\n@dlq(\"file://r.jsonl\")\n"
	r, err := Source(t.Context(), dir, "x.dsl", []byte(src))
	if err != nil {
		t.Fatal(err)
	}
	got := r.Diags.Render()
	for _, want := range []string{
		"steps.go:3:14: error[E301]: expected ')', found '{'",
		`x.dsl:5:34: error[E204]: the expression needs field "m", and stream "a" has none`,
		"contracts.Row (contracts/c.go:3) has: n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("missing %q in\n%s", want, got)
		}
	}
}

// What is wrong with the author's Go code is told once, with the file and line where it is, in
// whatever package of the module.
func TestGoErrorsNameTheirPlace(t *testing.T) {
	const contract = "package contracts\n\ntype Row struct{ N int }\n"
	step := func(imports, code string) string {
		return "package x\n\nimport (\n\t\"example.com/x/contracts\"\n" + imports + ")\n\n" + code + "\n"
	}
	keep := "func Keep(r contracts.Row) bool { return help.Me(r.N) }"
	for name, tc := range map[string]struct {
		files map[string]string
		says  []string // the lines with error[…], in order
		hint  string
	}{
		"in another package": {
			map[string]string{"x.go": step("\t\"example.com/x/help\"\n", keep), "help/h.go": "package help\n\nfunc Me(n int) bool { return n }\n"},
			[]string{"help/h.go:3:30: error[E301]: cannot use n (variable of type int) as bool value in return statement"},
			"",
		},
		"two packages away": {
			map[string]string{
				"x.go": step("\t\"example.com/x/help\"\n", keep), "help/h.go": "package help\n\nimport \"example.com/x/more\"\n\nfunc Me(n int) bool { return more.Of(n) }\n",
				"more/m.go": "package more\n\nfunc Of(n int) bool { return n > }\n",
			},
			[]string{"more/m.go:3:34: error[E301]: syntax error: unexpected }, expected expression"},
			"",
		},
		"no such package": {
			map[string]string{"x.go": step("\t\"example.com/x/help\"\n", keep)},
			[]string{"x.go:5:2: error[E301]: could not import example.com/x/help (this module has no package in the folder help)"},
			"",
		},
		"a syntax error before the step": {
			map[string]string{"x.go": step("", "func other() int { return 1 2 }\n\nfunc Keep(r contracts.Row) bool { return r.M > 0 }")},
			[]string{"x.go:7:29: error[E301]: expected ';', found 2"},
			"",
		},
		"not exported": {
			map[string]string{"x.go": step("", "func keep(r contracts.Row) bool { return r.N > 0 }")},
			[]string{"p.dsl:3:8: error[E203]: unknown step Keep: package x has no function of that name"},
			"keep is not exported: write func Keep",
		},
		"a context of the standard library": {
			map[string]string{"x.go": step("\t\"context\"\n", "func Keep(_ context.Context, r contracts.Row) (contracts.Row, error) { return r, nil }")},
			[]string{"p.dsl:3:8: error[E206]: Keep takes a context.Context, and a step an *sdk.Context, which is one"},
			"",
		},
		"a filter with an error": {
			map[string]string{"x.go": step("", "func Keep(r contracts.Row) (bool, error) { return r.N > 0, nil }")},
			[]string{"p.dsl:3:8: error[E206]: Keep returns bool and an error, and a filter returns bool alone"},
			"",
		},
	} {
		t.Run(name, func(t *testing.T) {
			tc.files["go.mod"], tc.files["contracts/c.go"] = "module example.com/x\n\ngo 1.26\n", contract
			r, err := Source(t.Context(), folder(t, tc.files), "p.dsl", []byte("@source(\"file://a.csv\") @contract(\"contracts.Row\")\n\n@step(\"Keep\")\n\n@sink(\"file://b.csv\")\n\n@dlq(\"file://r.jsonl\")\n"))
			if err != nil {
				t.Fatal(err)
			}
			var says []string
			text := r.Diags.Render()
			for line := range strings.Lines(text) {
				if strings.Contains(line, ": error[") {
					says = append(says, strings.TrimSpace(line))
				}
			}
			if !slices.Equal(says, tc.says) || !strings.Contains(text, "hint: "+tc.hint) {
				t.Errorf("it says\n%s", text)
			}
		})
	}
}

// A cache folder that cannot be written is no fault of the module, and the next step says so.
func TestUnwritableCache(t *testing.T) {
	dir := folder(t, map[string]string{
		"go.mod":         "module example.com/x\n\ngo 1.26\n",
		"contracts/c.go": "package contracts\n\ntype Row struct{ N int }\n",
		"x.go":           "package x\n\nimport (\n\t\"example.com/x/contracts\"\n\t\"strconv\"\n)\n\nfunc Keep(r contracts.Row) bool { return strconv.Itoa(r.N) != \"\" }\n",
	})
	t.Setenv("XDG_CACHE_HOME", filepath.Join(dir, "go.mod")) // a file: not even root writes below it
	r, err := Source(t.Context(), dir, "x.dsl", []byte("@source(\"file://a.csv\") @contract(\"contracts.Row\")\n\n@step(\"Keep\")\n\n@sink(\"file://b.csv\")\n\n@dlq(\"file://r.jsonl\")\n"))
	if err != nil {
		t.Fatal(err)
	}
	if got := r.Diags.Render(); !strings.Contains(got, "the cache folder: mkdir ") || !strings.Contains(got, "hint: set XDG_CACHE_HOME to a folder that can be written\n") {
		t.Error(got)
	}
}

// A file with tens of thousands of mistakes is answered with the first of them and their
// number. Where each name is compared with all others for a hint, this does not end.
func TestManyMistakes(t *testing.T) {
	var src strings.Builder
	src.WriteString(head)
	const mistakes = 30000
	for i := range mistakes {
		fmt.Fprintf(&src, "@step(\"filter\", where=\"n > 0\", from=\"strem%d\", name=\"stream%d\")\n\n", i, i)
	}
	r, err := Source(t.Context(), folder(t, map[string]string{}), "x.dsl", []byte(src.String()))
	if err != nil {
		t.Fatal(err)
	}
	list, total := r.Diags.First(lang.MaxShown)
	if len(list) != lang.MaxShown || total < mistakes {
		t.Errorf("%d findings of %d", len(list), total)
	}
	got := r.Diags.Render()
	if !strings.HasSuffix(got, fmt.Sprintf("\n%d more findings are not shown; mend those above first, and check again\n", total-lang.MaxShown)) {
		t.Errorf("it ends with %q", got[len(got)-200:])
	}
	if !strings.Contains(got, `hint: did you mean "stream1"?`) {
		t.Error("what is shown has no hints")
	}
}
