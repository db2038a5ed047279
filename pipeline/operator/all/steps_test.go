package all_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/enginetest"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

// compilePlan compiles a pipeline that uses the enginetest contracts.
func compilePlan(t testing.TB, dsl string) *plan.Plan {
	t.Helper()
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"contracts/contracts.go": enginetest.Contracts})
	r, err := compile.Source(t.Context(), dir, "steps.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatalf("%s\n%s", dsl, r.Diags.Render())
	}
	return r.Plans[0]
}

func writeFiles(t testing.TB, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// runPlan runs a plan on the given input files and returns its outputs, keyed by file name.
func runPlan(t testing.TB, p *plan.Plan, files map[string]string, opt local.Options) map[string]string {
	t.Helper()
	dir := t.TempDir()
	writeFiles(t, dir, files)
	opt.TempDir = t.TempDir()
	if _, err := local.Run(t.Context(), p, dir, nil, engine.Program{}, opt); err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	paths, err := filepath.Glob(filepath.Join(dir, "out", "*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		out[filepath.Base(path)] = string(b)
	}
	if leftovers, _ := filepath.Glob(filepath.Join(opt.TempDir, "*")); len(leftovers) > 0 {
		t.Errorf("temporary files were left behind: %v", leftovers)
	}
	return out
}

// TestSteps checks each step's output for a few rows. A final select keeps the expected output short.
func TestSteps(t *testing.T) {
	const sales = `{"id":1,"name":"b","amount":3,"day":"2024-01-02T00:00:00Z","paid":true}
{"id":2,"name":"a","amount":null,"day":"2024-01-01T00:00:00Z","paid":false}
{"id":3,"name":"c","amount":7.5,"day":"2024-01-03T00:00:00Z","paid":true}
{"id":4,"name":"a","amount":3,"day":"2024-01-02T00:00:00Z","paid":false}
{"id":5,"name":"a","amount":-1,"day":"2024-01-02T00:00:00Z","paid":true}
`
	const ids = `@step("select", fields=["id"])`
	const people = `@source("file://people.csv") @contract("contracts.Person")` + "\n\n"
	for _, tc := range []struct{ name, steps, want string }{
		{"sort by text, equal rows stay in order", `@step("sort", by="name")` + "\n\n" + ids, "2 4 5 1 3"},
		{"sort descending, nulls last", `@step("sort", by="-amount")` + "\n\n" + ids, "3 1 4 5 2"},
		{"sort ascending, nulls last", `@step("sort", by=["amount", "-name"])` + "\n\n" + ids, "5 1 4 3 2"},
		{"sort by time and boolean", `@step("sort", by=["-day", "paid", "-id"])` + "\n\n" + ids, "3 4 5 1 2"},
		{"limit", `@step("limit", n=2)` + "\n\n" + ids, "1 2"},
		{"limit above the row count", `@step("limit", n=20)` + "\n\n" + ids, "1 2 3 4 5"},
		{"limit after sort", `@step("sort", by="-id")` + "\n\n" + `@step("limit", n=2)` + "\n\n" + ids, "5 4"},
		{"rename reuses a name", `@step("rename", id="name", name_of="id")` + "\n\n" + `@step("select", fields=["name_of", "id"])`, "1,b 2,a 3,c 4,a 5,a"},
		{"distinct by key", `@step("distinct", key="name")` + "\n\n" + ids, "1 2 3"},
		{"distinct by a key that can be null", `@step("distinct", key=["amount"])` + "\n\n" + ids, "1 2 3 5"},
		{"distinct rows", `@step("select", fields=["name", "paid"])` + "\n\n" + `@step("distinct")`, "b,true a,false c,true a,true"},
		{"union with a different column order", `@step("select", name="x", fields=["id", "name"])` + "\n\n" +
			`@step("select", name="y", from="sales", fields=["name", "id"])` + "\n\n" + `@step("limit", n=2)` + "\n\n" + `@step("union", from=["x", "limit"])`, "1,b 2,a 1,b 2,a 3,c 4,a 5,a"},
		{"union of a column that can be null and one that cannot", `@step("select", name="x", fields=["id", "amount"])` + "\n\n" +
			`@step("derive", name="y", from="x", a="amount ?? 0.5")` + "\n\n" + `@step("select", name="z", fields=["id", "a"])` + "\n\n" + `@step("rename", name="q", amount="a")` + "\n\n" +
			`@step("union", from=["q", "x"])` + "\n\n" + `@step("filter", where="id == 2")`, "2,0.5 2,"},
		{"union of dates and times", `@step("select", name="x", fields=["id", "day"])` + "\n\n" + `@step("cast", name="y", day="date")` + "\n\n" +
			`@step("union", from=["y", "x"])` + "\n\n" + `@step("filter", where="id == 2")`, "2,2024-01-01T00:00:00Z 2,2024-01-01T00:00:00Z"},
		{"inner join", people + `@step("join", from="sales", with="people", on="name=who")`, "1,b,3,2024-01-02T00:00:00Z,true,7, 3,c,7.5,2024-01-03T00:00:00Z,true,8,sea 3,c,7.5,2024-01-03T00:00:00Z,true,9,"},
		{"left join", people + `@step("select", name="s", from="sales", fields=["id", "name"])` + "\n\n" + `@step("join", with="people", on="name=who", kind=left)`, "1,b,7, 2,a,, 3,c,8,sea 3,c,9, 4,a,, 5,a,,"},
		{"semi join", people + `@step("join", from="sales", with="people", on="name=who", kind=semi)` + "\n\n" + ids, "1 3"},
		{"anti join", people + `@step("join", from="sales", with="people", on="name=who", kind=anti)` + "\n\n" + ids, "2 4 5"},
		{"a null key never matches", people + `@sink("file://out/rest.csv", from="sales")` + "\n\n" + `@step("rename", name="p", from="people", title="nick")` + "\n\n" + `@step("select", name="q", from="people", fields=["nick", "level"])` + "\n\n" +
			`@step("join", from="p", with="q", on="title=nick", kind=left)`, "b,7,, c,8,sea,8 c,9,,"},
		{"same column name on both sides", `@step("select", name="s", fields=["id", "name"])` + "\n\n" + `@step("join", with="sales", on=["id"])` + "\n\n" + `@step("select", fields=["name", "sales_name"])`, "b,b a,a c,c a,a a,a"},
		{"sample of everything", `@step("sample", fraction=1)` + "\n\n" + ids, "1 2 3 4 5"},
		{"sample above the row count", `@step("sample", n=9)` + "\n\n" + ids, "1 2 3 4 5"},
		{"median and percentile", `@step("aggregate", key="paid", m="median(id)", p="percentile(amount, 0.25)", q="percentile(id, 1)")`, "true,3,1,5 false,3,3,4"},
		{"stddev", `@step("aggregate", key="name", s="stddev(id)", a="stddev(amount)")`, "b,, a,1.5275252316519468,2.8284271247461903 c,,"},
		{"count_distinct", `@step("aggregate", key="paid", n="count_distinct(name)", a="count_distinct(amount)", d="count_distinct(day)")`, "true,3,3,2 false,1,1,2"},
		{"first and last ignore nulls", `@step("aggregate", key="name", f="first(amount)", l="last(amount)", p="first(paid)", i="last(id)")`, "b,3,3,true,1 a,3,-1,false,5 c,7.5,7.5,true,3"},
		{"cast", `@step("cast", id="string", amount="int8", paid="int64")` + "\n\n" + `@step("derive", id="id + '!'")`, "1!,b,3,2024-01-02T00:00:00Z,1 2!,a,,2024-01-01T00:00:00Z,0 4!,a,3,2024-01-02T00:00:00Z,0 5!,a,-1,2024-01-02T00:00:00Z,1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := compilePlan(t, `@source("file://sales.jsonl") @contract("contracts.Sale")`+"\n\n"+tc.steps+"\n\n"+`@sink("file://out/out.csv")`+"\n\n"+`@dlq("file://out/bad.jsonl")`)
			got := runPlan(t, p, map[string]string{"sales.jsonl": sales, "people.csv": "who,level,nick\nb,7,\nc,8,sea\nc,9,\n"}, local.Options{})["out.csv"]
			_, rows, _ := strings.Cut(strings.TrimSuffix(got, "\n"), "\n")
			rows = strings.ReplaceAll(rows, "\n", " ")
			if rows != tc.want {
				t.Errorf("got  %s\nwant %s", rows, tc.want)
			}
		})
	}
}

// The examples in a .dsl file can run any kind of step on a single row.
func TestStepExamples(t *testing.T) {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"contracts/contracts.go": enginetest.Contracts})
	r, err := compile.Source(t.Context(), dir, "steps.dsl", []byte(`@source("file://people.csv") @contract("contracts.Person")

@source("file://more.csv") @contract("contracts.Person")

@step("union", from=["people", "more"])

@step("sort", by="-level")

@step("limit", n=3)

@step("distinct", key="nick")

@step("sample", n=3)

@step("cast", level="string", who="int64")

@step("join", from="cast", with="people", on="nick")

@step("rename", id="who")

@step("aggregate", key="level", m="median(id)", s="stddev(id)")

@sink("file://out/out.csv")

@dlq("file://out/bad.jsonl")

Examples: union
  | who | level | -> who | level | nick |
  | a   | 1     | a      | 1     | -    |

Examples: sort
  | who | -> who |
  | a   | a      |

Examples: limit
  | who | -> who |
  | a   | a      |

Examples: distinct
  | who | -> who |
  | a   | a      |

Examples: sample
  | who | -> who |
  | a   | a      |

Examples: cast
  | who | level | -> who | level |
  | 12  | 1     | 12     | 1     |
  | a   | 1     | !step  |       |

Examples: join
  | who | nick | people.who | people.nick | -> who     | people_who | nick |
  | 1   | x    | b          | x           | 1          | b          | x    |
  | 1   | x    | b          | y           | !unmatched |            |      |
  | 1   | -    | b          | -           | !unmatched |            |      |

Examples: rename
  | who | -> id |
  | 1   | 1     |

Examples: aggregate
  | id | level | -> level | m | s |
  | 3  | x     | x        | 3 | - |
`))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		t.Fatal(r.Diags.Render())
	}
	got, err := local.RunExamples(t.Context(), r.Plans[0], r.Dir, nil, engine.Program{}, nil, r.Examples[0])
	if err != nil {
		t.Fatal(err)
	}
	if len(got) != 12 {
		t.Errorf("got %d examples, want 12", len(got))
	}
	for _, g := range got {
		if !g.OK {
			t.Errorf("%s, line %d: %s", g.Block, g.Pos.Line, g.Err)
		}
	}
}

// A row is rejected if one of its values cannot be converted. The dead letter has the column name and the original
// record.
func TestCastRejects(t *testing.T) {
	p := compilePlan(t, `@source("file://people.csv") @contract("contracts.Person")

@step("cast", who="time", nick="float64")

@sink("file://out/out.csv")

@dlq("file://out/bad.jsonl")`)
	out := runPlan(t, p, map[string]string{"people.csv": "who,level,nick\n2024-02-30,1,\n 2024-02-29 ,2,1e3\n2024-02-29 10:00:00+02:00,3,x\n"}, local.Options{})
	if want := "who,level,nick\n2024-02-29T00:00:00Z,2,1000\n"; out["out.csv"] != want {
		t.Errorf("got  %s\nwant %s", out["out.csv"], want)
	}
	want := []string{
		`"kind":"step","field":"who","step":"cast","source":"people","offset":15,"line":2,"error":"who: cannot convert \"2024-02-30\" to a time","original":"2024-02-30,1,"`,
		`"kind":"step","field":"nick","step":"cast","source":"people","offset":48,"line":4,"error":"nick: cannot convert \"x\" to a number","original":"2024-02-29 10:00:00+02:00,3,x"`,
	}
	lines := strings.Split(strings.TrimSpace(out["bad.jsonl"]), "\n")
	if len(lines) != 2 {
		t.Fatalf("dead letters = %q, want 2", lines)
	}
	for i := range want {
		if lines[i] != "{"+want[i]+"}" {
			t.Errorf("got  %s\nwant {%s}", lines[i], want[i])
		}
	}
}

// Samples have the requested size, cover the entire input, and change with the seed.
func TestSample(t *testing.T) {
	const rows = 20000
	var data strings.Builder
	data.WriteString("who,level,nick\n")
	for i := range rows {
		fmt.Fprintf(&data, "x,%d,\n", i)
	}
	draw := func(args string) (levels []int) {
		p := compilePlan(t, `@source("file://people.csv") @contract("contracts.Person")`+"\n\n"+`@step("sample", `+args+`)`+"\n\n"+
			`@step("select", fields=["level"])`+"\n\n"+`@sink("file://out/out.csv")`+"\n\n"+`@dlq("file://out/bad.jsonl")`)
		out := runPlan(t, p, map[string]string{"people.csv": data.String()}, local.Options{})["out.csv"]
		for _, l := range strings.Fields(out)[1:] {
			n, err := strconv.Atoi(l)
			if err != nil {
				t.Fatal(err)
			}
			levels = append(levels, n)
		}
		return levels
	}
	for _, tc := range []struct {
		args        string
		least, most int
	}{{"fraction=0.1", 1900, 2100}, {"fraction=0.1, seed=2", 1900, 2100}, {"n=2000", 2000, 2000}, {"n=2000, seed=-5", 2000, 2000}} {
		got := draw(tc.args)
		sum := 0
		for _, l := range got {
			sum += l
		}
		if len(got) < tc.least || len(got) > tc.most || !slices.IsSorted(got) {
			t.Errorf("%s: got %d rows, sorted = %t; want a sorted sample of about 2000 rows", tc.args, len(got), slices.IsSorted(got))
		}
		if mean := sum / len(got); mean < rows/2-500 || mean > rows/2+500 { // four standard deviations
			t.Errorf("%s: mean row index = %d, want about half of %d", tc.args, mean, rows)
		}
	}
	if slices.Equal(draw("n=20"), draw("n=20, seed=1")) || !slices.Equal(draw("n=20"), draw("n=20, seed=0")) {
		t.Error("the sample is not determined by the seed")
	}
}

// The output is byte-identical regardless of the worker count, the memory limit and the division into slices.
func TestStepsDependOnInputOnly(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	files := map[string]string{"trips.jsonl": enginetest.Data("jsonl", 15000, 17)}
	var first map[string]string
	for _, split := range []bool{false, true} {
		p := compilePlan(t, enginetest.Steps(split))
		if (len(p.Slices) > 1) != split {
			t.Fatalf("unexpected number of slices: %d", len(p.Slices))
		}
		for _, opt := range []local.Options{{Workers: 1}, {Workers: 7}, {Workers: 3, Memory: 1 << 20}} {
			out := runPlan(t, p, files, opt)
			if first == nil {
				first = out
			}
			for name := range first {
				a, b := first[name], out[name]
				if name == "both.csv" || name == "bad.jsonl" { // where streams are merged, their interleaving depends on the slices
					a, b = sortedLines(a), sortedLines(b)
				}
				if a == "" || a != b {
					t.Errorf("%s is empty or differs: %d bytes in the first run, %d with split=%t and %+v", name, len(first[name]), len(out[name]), split, opt)
				}
			}
		}
	}
}

func sortedLines(s string) string {
	lines := strings.SplitAfter(s, "\n")
	slices.Sort(lines)
	return strings.Join(lines, "")
}
