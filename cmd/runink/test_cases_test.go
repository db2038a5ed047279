package main

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/tools/testenv"
)

func init() { parsedOnly["runink test . --update"] = "needs a test case; see TestUpdateOfGoldenFiles" }

const casesDSL = `@param("least", type=int, default=1)
Feature: Cases
  Scenario: Large numbers

    @source("file://in.parquet", name="in") @contract("contracts.Row")

    @step("filter", where="n > ${least}", name="large")

    @sink("file://out/{name}.parquet", name="parts")

    @sink("file://out/all.csv.gz", from="large", name="all", delimiter=";")

    @dlq("file://out/bad.jsonl", name="bad")
`

const smallCase = "testdata/p.golden/small/"

func chdirToCases(t *testing.T, extraFiles map[string]string) {
	t.Helper()
	files := map[string]string{
		"p.dsl":                        casesDSL,
		smallCase + "in.csv":           "n,name\n1,a\nx,b\n2,c\n3,d\n",
		smallCase + "params.txt":       "# why\r\nleast = 2\r\n",
		smallCase + "want/all.csv":     "n;name\r\n3;d",
		smallCase + "want/parts.jsonl": `{"n":3,"name":"d"}` + "\n",
		smallCase + "want/bad.jsonl":   `{"kind":"decode","field":"n","step":"in","source":"in","offset":11,"original":"x,b"}` + "\n",
	}
	maps.Copy(files, extraFiles)
	maps.DeleteFunc(files, func(_, text string) bool { return text == "" })
	t.Chdir(goModule(t, files))
}

func TestCasesWithGoldenFiles(t *testing.T) {
	for name, tt := range map[string]struct {
		files  map[string]string
		want   string
		status int
	}{
		"the same rows": {nil, "1 case passed, 0 failed\n", clibase.ExitOK},
		"another row": {
			map[string]string{smallCase + "want/all.csv": "n;name\n3;e\n"},
			smallCase + "want/all.csv:2: the line differs\n  want: 3;e\n  got:  3;d\n0 cases passed, 1 failed\n", exitFailed,
		},
		"more rows":                     {map[string]string{smallCase + "params.txt": ""}, "all.csv:2: the run wrote 3 lines, but the file has 2", exitFailed},
		"fewer rows":                    {map[string]string{smallCase + "params.txt": "least=5"}, "want: 3;d\n  got:  (no line)", exitFailed},
		"no golden file":                {map[string]string{smallCase + "want/bad.jsonl": ""}, "bad.jsonl: the file is missing", exitFailed},
		"an extra golden file":          {map[string]string{smallCase + "want/old.csv": "n\n"}, "old.csv: the pipeline has no such output", exitFailed},
		"a run that fails":              {map[string]string{"testdata/p.golden/broken/in.csv": "n,name\nx,a\n"}, "1 case passed, 1 failed", exitFailed},
		"a mistyped input":              {map[string]string{smallCase + "inn.csv": "n\n"}, "inn.csv is not named after a source", clibase.ExitUsage},
		"two inputs":                    {map[string]string{smallCase + "in.jsonl": "{}\n"}, "source in has two inputs", clibase.ExitUsage},
		"an invalid parameter line":     {map[string]string{smallCase + "params.txt": "least"}, "params.txt:1: missing =", clibase.ExitUsage},
		"an unknown parameter":          {map[string]string{smallCase + "params.txt": "most=1"}, "most", exitFailed},
		"a file instead of a directory": {map[string]string{"testdata/p.golden/in.csv": "n\n"}, "not a directory", clibase.ExitUsage},
		"standard input": {
			map[string]string{"p.dsl": strings.Replace(casesDSL, `"file://in.parquet"`, `"-", format=csv`, 1), smallCase + "in.csv": ""},
			"has no input for source in", clibase.ExitUsage,
		},
		"the source's own file": {
			map[string]string{"p.dsl": strings.Replace(casesDSL, "in.parquet", "in.csv", 1), smallCase + "in.csv": "", "in.csv": "n,name\n1,a\nx,b\n3,d\n"},
			"1 case passed", clibase.ExitOK,
		},
		"CSV for a workbook":  {map[string]string{"p.dsl": strings.Replace(casesDSL, "in.parquet", "in.xlsx", 1)}, "1 case passed", clibase.ExitOK},
		"CSV for fixed width": {map[string]string{"p.dsl": strings.Replace(casesDSL, "in.parquet", "in.fwf", 1)}, "1 case passed", clibase.ExitOK},
		"XML for Parquet": {
			map[string]string{smallCase + "in.csv": "", smallCase + "in.xml": "<all><row><n>1</n><name>a</name></row><row><n>3</n><name>d</name></row></all>", smallCase + "want/bad.jsonl": ""},
			"bad.jsonl: the file is missing; --update writes it\n0 cases", exitFailed,
		},
		"a second scenario": {
			map[string]string{"p.dsl": casesDSL + "\n  Scenario: Other\n\n" + goDSL[:strings.Index(goDSL, "@step")] + "@sink(\"file://o.csv\")\n\n@dlq(\"file://r.jsonl\")\n"},
			"small is not named after a scenario", clibase.ExitUsage,
		},
	} {
		t.Run(name, func(t *testing.T) {
			chdirToCases(t, tt.files)
			out, stderr, status := runink(t, "", "test", ".")
			if status != tt.status || !strings.Contains(out+stderr, tt.want) {
				t.Errorf("status %d, want %d and output containing %q\n%s%s", status, tt.status, tt.want, out, stderr)
			}
			if _, err := os.Stat("out"); err == nil {
				t.Error("the test wrote to a sink of the pipeline")
			}
		})
	}
}

func TestUpdateOfGoldenFiles(t *testing.T) {
	chdirToCases(t, map[string]string{smallCase + "params.txt": "", smallCase + "want/old.csv": "n\n"})
	want := "updated " + smallCase + "want/all.csv\nupdated " + smallCase + "want/parts.jsonl\nupdated " + smallCase + "want/old.csv\n"
	if _, stderr, status := runink(t, "", "test", "p.dsl", "--update", "--param", "least=0"); status != clibase.ExitOK || stderr != want {
		t.Fatalf("test --update: status %d, stderr %q; want status 0 and %q", status, stderr, want)
	}
	if got := readTextFile(t, smallCase, "want/all.csv"); got != "n;name\n1;a\n2;c\n3;d\n" {
		t.Errorf("all.csv = %q, want all three valid rows", got)
	}
	if out, stderr, status := runink(t, "", "test", "p.dsl", "--param", "least=0"); status != clibase.ExitOK {
		t.Errorf("test after the update: status %d, want 0\n%s%s", status, out, stderr)
	}
	if err := os.RemoveAll("testdata"); err != nil {
		t.Fatal(err)
	}
	if _, stderr, status := runink(t, "", "test", "p.dsl", "--update"); status != clibase.ExitNotFound {
		t.Errorf("--update without a case: status %d, want %d\n%s", status, clibase.ExitNotFound, stderr)
	}
}

func TestCaseWithAGoStep(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := goModule(t, map[string]string{
		"p.dsl":                       goDSL,
		"steps.go":                    "package orders\n\nimport \"example.org/orders/contracts\"\n\nfunc Step(r contracts.Row) (contracts.Row, error) {\n\tr.N *= 2\n\treturn r, nil\n}\n",
		"testdata/p.golden/a/in.json": `[{"n":4,"name":"a"}]`,
	})
	if out, stderr, status := runink(t, "", "test", dir, "--update"); status != clibase.ExitOK {
		t.Fatalf("test --update: status %d, want 0\n%s%s", status, out, stderr)
	}
	if got := readTextFile(t, filepath.Join(dir, "testdata/p.golden/a/want/out.jsonl")); got != `{"n":8,"name":"a"}`+"\n" {
		t.Errorf("out.jsonl = %q, want one row with n = 8", got)
	}
}
