package project

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/project/projectfile"
)

type files map[string]string

func (f files) write(t *testing.T) (root string) {
	t.Helper()
	root = t.TempDir()
	if f["runink.yaml"] == "" {
		f["runink.yaml"] = "name: shop\n"
	}
	for name, text := range f {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// compile returns no project if runink.yaml has errors.
func (f files) compile(t *testing.T, target string) (*Project, *lang.Diagnostics) {
	t.Helper()
	root, diags := f.write(t), &lang.Diagnostics{}
	file := projectfile.Read(root, diags)
	if file == nil {
		return nil, diags
	}
	p, err := Load(file, target)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Compile(t.Context(), p.Pipelines, Options{ForCluster: true, Existing: compile.LocalTables(root)}); err != nil {
		t.Fatal(err)
	}
	return p, p.Diags
}

func (f files) mustCompile(t *testing.T, target string) *Project {
	t.Helper()
	p, diags := f.compile(t, target)
	if diags.HasErrors() {
		t.Fatal(diags.Render())
	}
	return p
}

// pipeline returns a scenario whose first block is on line 4.
func pipeline(section string, blocks ...string) string {
	return section + "\nScenario: Test\n\n" + strings.Join(blocks, "\n\n") + "\n\n@dlq(\"file://bad.jsonl\")\n\n"
}

// query returns a scenario with the query on line 6 and the sink on line 9.
func query(section, text, table string) string {
	return pipeline(section, "@step(\"sql\")\n\"\"\"\n"+text+"\n\"\"\"", sink(table))
}

func sink(table string) string { return `@sink("table://` + table + `")` }

func names(pipelines []*Pipeline) string {
	var all []string
	for _, x := range pipelines {
		all = append(all, x.Name)
	}
	return strings.Join(all, " ")
}

const idContract = "apiVersion: v3.1.0\nkind: DataContract\nid: row\nversion: 1.0.0\nstatus: active\nschema:\n  - name: row\n    properties:\n      - {name: id, logicalType: integer}\n"

func TestErrors(t *testing.T) {
	one := query("", "SELECT 1 AS n", "a")
	for name, tc := range map[string]struct {
		files files
		want  []string // the start of each error
	}{
		"every key of runink.yaml": {
			files{"runink.yaml": "name: My Shop\ntarget: {}\ntargets:\n  dev: {herd: [a], fallback: Prod, schedules: off, vars: {a-b: 1}}\n  dev: {}\n  prod: {hert: x}\n"},
			[]string{
				`runink.yaml:1:7 invalid project name`, `runink.yaml:2:1 unknown key "target"`, "runink.yaml:4:9 herd needs a single value",
				"runink.yaml:4:30 invalid herd name", "runink.yaml:4:47 schedules must be", "runink.yaml:4:59 invalid variable name",
				"runink.yaml:5:3 duplicate key", "runink.yaml:6:3 target prod lacks the variable a-b", `runink.yaml:6:10 unknown key "hert"`,
			},
		},
		"invalid YAML": {files{"runink.yaml": "name: a\nvars:\n\tx: 1\n"}, []string{"runink.yaml:3 invalid YAML"}},
		"no name":      {files{"runink.yaml": "# empty\n"}, []string{"runink.yaml:1:1 the project has no name"}},
		"two writers":  {files{"a.dsl": one, "x/b.dsl": one}, []string{"x/b.dsl:9:7 table a has two writers, shop.a and shop.x.b"}},
		"one name":     {files{"a_b.dsl": one, "a-b.dsl": query("", "SELECT 1 AS n", "b")}, []string{"a_b.dsl:2:1 two pipelines are named shop.a-b"}},
		"a cycle of queries": {
			files{"a.dsl": query("", "FROM b", "a"), "b.dsl": query("", "FROM a", "b"), "c.dsl": query("", "FROM b", "c")},
			[]string{"a.dsl:9:7 table a depends on itself"},
		},
		"a cycle through on=": {
			files{"a.dsl": query("@schedule(on=[b])", "SELECT 1 AS n", "a"), "b.dsl": query("", "FROM a", "b")},
			[]string{"a.dsl:9:7 table a depends on itself"},
		},
		"only their own errors downstream": {
			files{"a.dsl": query("", "SELECT nope", "a"), "b.dsl": query("", "SELECT n FROM a", "b"), "c.dsl": pipeline("@onwer(x)", `@source("table://b")`, sink("c"))},
			[]string{"a.dsl:6:8 unknown column", "c.dsl:1:1 unknown annotation"},
		},
		"a contract that the writer does not meet": {
			files{"a.dsl": one, "id.yaml": idContract, "b.dsl": pipeline("", `@source("table://a") @contract("id.yaml")`, sink("b"))},
			[]string{`b.dsl:4:1 contract id.yaml requires column "id", which shop.a does not write`},
		},
		"a parameter and a herd against the target": {
			files{"runink.yaml": "name: shop\ntargets: {dev: {herd: dev, vars: {n: 1}}}", "a.dsl": query("@param(n) @herd(prod)", "SELECT 1 AS n", "a")},
			[]string{"a.dsl:1:1 n is both a parameter and a variable", "a.dsl:1:17 the pipeline names herd prod"},
		},
		"one error in a shared file": {
			files{
				"lib/q.sql": "SELECT nope", "x/a.dsl": pipeline(`@use("lib")`, `@step("sql", file="lib/q.sql")`, sink("a")),
				"b.dsl": pipeline(`@use("lib", as=other)`, `@step("sql", file="other/q.sql")`, sink("b")),
			},
			[]string{"lib/q.sql:1:8 unknown column"},
		},
		"directories": {
			files{"lib/x": "", "x/y/z": "", "x/a.dsl": query(`@use("nope") @use("lib", as=y) @use("/etc") @use("lib", as=l) @use("x", as=l) @use("a.org/b")`, "SELECT 1 AS n", "a")},
			[]string{
				"x/a.dsl:1:6 directory nope not found", "x/a.dsl:1:29 the name y would hide", "x/a.dsl:1:37 the path of a directory must be relative",
				"x/a.dsl:1:76 l already names", "x/a.dsl:1:84 cannot find a.org/b: there is no go.mod",
			},
		},
		"tables=": {
			files{
				"q.sql": "FROM input", "a.dsl": one,
				"b.dsl": pipeline("", `@step("sql", file="q.sql", tables=["input=z"])`, sink("b")),
				"c.dsl": pipeline("", `@step("sql", file="q.sql", tables=["input=a", "inptu=a"])`, sink("c")),
				"d.dsl": pipeline("", `@step("sql", file="q.sql", tables=[input])`, sink("d")),
			},
			[]string{`b.dsl:4:36 unknown stream or table "z"`, "c.dsl:4:47 the query has no table inptu", `d.dsl:4:36 "input" is not NAME=TABLE`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, diags := tc.files.compile(t, "")
			var got []string
			for _, d := range diags.Sorted() {
				if d.Severity == lang.Error {
					got = append(got, lang.FormatPos(d.Pos)+" "+d.Message)
				}
			}
			if !slices.EqualFunc(got, tc.want, strings.HasPrefix) {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(tc.want, "\n"))
			}
		})
	}
}

func TestNamesAndSelectors(t *testing.T) {
	p := files{
		"sales/load.dsl": query("", "SELECT 1 AS n", "sales"), "hr/load.dsl": query("", "SELECT 1 AS n", "hr"),
		"Moved Here.dsl": query(`@name("shop.old.place")`, "FROM sales", "moved"),
		"both.dsl":       strings.Replace(query("", "FROM first", "second"), "Test", "Second", 1) + query("", "FROM moved", "first"),
		"_draft.dsl":     "broken", "testdata/x.dsl": "broken", "inner/runink.yaml": "name: inner", "inner/x.dsl": "broken",
	}.mustCompile(t, "")
	for selector, want := range map[string]string{
		".":              "shop.sales.load shop.old.place shop.both-test shop.both-second shop.hr.load",
		"sales/load+":    "shop.sales.load shop.old.place shop.both-test shop.both-second",
		"+both-test":     "shop.sales.load shop.old.place shop.both-test",
		"hr":             "shop.hr.load",
		"both.dsl":       "shop.both-test shop.both-second",
		"shop.old.place": "shop.old.place",
		"load":           "may mean shop.hr.load or shop.sales.load",
		"+":              "has no pipeline or directory",
	} {
		selected, err := p.Select(selector)
		if got := names(selected); got != want && !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Select(%q) = %s, %v; want %s", selector, got, err, want)
		}
	}
}

func TestVariables(t *testing.T) {
	project := files{
		"runink.yaml": "name: shop\nvars: {digits: 010}\ntargets:\n  dev: {herd: dev, vars: {schema: d, file: 'a\", x=1.csv'}}\n  prod: {herd: prod, vars: {schema: p, file: '${day}.csv'}}\n",
		"a.dsl":       query("", "SELECT '${digits}' AS n", "${schema}.a"),
		"b.dsl":       pipeline(`@param(day) @schedule(on=["${schema}.a"])`, `@step("sql", file="b.sql")`, `@sink("file://${file}", name=out)`),
		"b.sql":       "FROM ${schema}.a",
	}
	digests := map[string]bool{}
	for target, want := range map[string]string{"dev": `dev [d.a] file://a", x=1.csv`, "prod": "prod [p.a] file://${day}.csv"} {
		p := project.mustCompile(t, target)
		b := p.Pipelines[1].Plan()
		if got := fmt.Sprint(b.Herd, " ", b.Schedule.On, " ", b.Find("out").URI); got != want || names(p.Pipelines[1].Upstream) != "shop.a" {
			t.Errorf("%s: got %s, want %s", target, got, want)
		}
		digests[b.CodeDigest] = true
	}
	if len(digests) != 2 {
		t.Error("the code digest does not depend on the variables")
	}
}

// A file that is compiled alone must have the name that its project gives it, and the columns of its upstream.
func TestOneFileOfAProject(t *testing.T) {
	root := files{"a.dsl": query("", "SELECT 1 AS n", "a"), "x/b.dsl": query("", "SELECT n FROM a", "b")}.write(t)
	ctx := compile.WithTableCatalog(t.Context(), func(local compile.TableCatalog) compile.TableCatalog {
		return Upstream(filepath.Join(root, "x"), local)
	})
	r, err := compile.Compile(ctx, filepath.Join(root, "x", "b.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() || r.Plans[0].Name != "shop.x.b" {
		t.Errorf("got %v, %s", r.Plans, r.Diags.Render())
	}
}

func TestVariablesInAnUnsavedQuery(t *testing.T) {
	root := files{"runink.yaml": "name: shop\nvars: {n: 1}", "q.sql": "", "a.dsl": pipeline("", `@step("sql", file="q.sql")`, sink("a"))}.write(t)
	ctx := compile.WithDraft(t.Context(), &compile.Draft{Buffers: map[string]string{filepath.Join(root, "q.sql"): "SELECT ${n} AS n"}})
	r, err := compile.Compile(ctx, filepath.Join(root, "a.dsl"))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Error(r.Diags.Render())
	}
}

func TestSharedGoSteps(t *testing.T) {
	t.Setenv("GOPROXY", "off")
	const steps = "package geo\n\ntype Row struct{ ID int64 }\n\ntype Place struct{ %s int64 }\n\nfunc Locate(r Row) (Place, error) { return Place{%[1]s: r.ID}, nil }\n"
	p := files{
		"go.mod":         "module example.org/shop\n\ngo 1.26\n\nrequire example.org/common v1.0.0\n\nreplace example.org/common => ./_common\n",
		"lib/geo/geo.go": fmt.Sprintf(steps, "Near"), "_common/go.mod": "module example.org/common\n\ngo 1.26\n", "_common/geo/geo.go": fmt.Sprintf(steps, "Far"),
		"x/a.dsl": pipeline(`@use("lib/geo") @use("example.org/common/geo", as=common)`, `@source("file://in.csv") @contract("geo.Row")`,
			`@step("geo.Locate", from=in)`, sink("near"), `@step("common.Locate", name=far, from=in) @contract("common.Place")`, `@sink("table://b")`),
	}.mustCompile(t, "")
	a := p.Pipelines[0].Plan()
	for block, want := range map[string]string{"Locate": "example.org/shop/lib/geo near ../lib/geo/geo.go", "far": "example.org/common/geo far example.org/common/geo/geo.go"} {
		b := a.Find(block)
		out := a.Schemas[b.Out]
		if got := fmt.Sprint(b.Step.GoPkg, " ", out.Fields[0].Name, " ", out.Pos.File); got != want {
			t.Errorf("step %s: got %s, want %s", block, got, want)
		}
	}
	for _, column := range a.Columns {
		if column.Unknown {
			t.Errorf("the lineage of %s.%s is unknown", column.Block, column.Field)
		}
	}
}

func TestSharedContract(t *testing.T) {
	p := files{"lib/id.yaml": idContract, "x/a.dsl": pipeline(`@use("../lib", as=ids)`, `@source("file://in.csv") @contract("ids/id.yaml")`, sink("a"))}.mustCompile(t, "")
	x := p.Pipelines[0]
	if got := x.Plan().Schemas["ids/id.yaml"]; len(got.Fields) != 1 || got.Pos.File != "../lib/id.yaml" {
		t.Errorf("the contract is %+v", got)
	}
	if text, err := fs.ReadFile(x.Result.Files, "ids/id.yaml"); err != nil || string(text) != idContract {
		t.Errorf("the shared file is %q, %v", text, err)
	}
}
