package acceptance

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

// shuffleInputs writes sales with a hot key, null keys and float keys, and shops for some of those keys. The key
// columns of the two inputs have different integer widths.
func shuffleInputs(t *testing.T) string {
	dir := t.TempDir()
	var sales, shops strings.Builder
	for i := range 30_000 {
		shop := fmt.Sprint(i*7%997 - 100)
		if i%3 > 0 {
			shop = "5"
		} else if i%33 == 0 {
			shop = "null"
		}
		weight := []string{"0.0", "-0.0", "1.5", "null", "2.25"}[i%5]
		fmt.Fprintf(&sales, `{"n":%d,"shop":%s,"kg":%s,"text":"t%d","digits":"%s"}`+"\n", i, shop, weight, i%4001, []string{"x", "7"}[min(i%9000, 1)])
	}
	for i := range 1200 {
		fmt.Fprintf(&shops, `{"id":%d,"city":"c%d"}`+"\n", i%1100*2-200+i%7/6, i%13)
	}
	write(t, dir, "sales.jsonl", sales.String())
	write(t, dir, "shops.jsonl", shops.String())
	if got := run(t, dir, "@source(\"file://sales.jsonl\", on_error=fail)\n\n@sink(\"file://sales.parquet\", name=\"out\")\n"); got.err != nil {
		t.Fatal(got.err)
	}
	return dir
}

// shufflePipeline returns a pipeline with the given steps, in which each PARALLEL or BROADCAST is replaced by @parallel.
func shufflePipeline(file string, readers, copies int, steps string) string {
	steps = strings.NewReplacer("PARALLEL", fmt.Sprintf("@parallel(%d)", copies), "BROADCAST", fmt.Sprintf("@parallel(%d, broadcast=true)", copies), "; ", "\n\n").Replace(steps)
	shops := ""
	if strings.Contains(steps, `"shops"`) {
		shops = fmt.Sprintf("@source(\"file://shops.jsonl\", name=\"all\", on_error=fail) @parallel(%d)\n\n@step(\"cast\", id=\"int16\", name=\"shops\")\n\n", readers)
	}
	return fmt.Sprintf("%s@source(%q, name=\"rows\", on_error=fail) @parallel(%d)\n\n@step(\"rename\", from=\"rows\", weight=\"kg\", name=\"sales\")\n\n%s\n\n@sink(\"file://out.jsonl\")\n\n@dlq(\"file://bad.jsonl\")\n", shops, "file://"+file, readers, steps)
}

type shuffleResult struct {
	plan              *plan.Plan
	rows, deadLetters []string
	counts            map[string][3]int64
	passedFilter      int64
	spilled           int64
}

func runShuffled(t *testing.T, dir, dsl string, memory int64) shuffleResult {
	t.Helper()
	r, err := compile.Source(t.Context(), dir, filepath.Join(dir, "p.dsl"), []byte(withCopies(t, dir, dsl)))
	if err != nil || r.Diags.HasErrors() {
		t.Fatalf("%v\n%s", err, r.Diags.Render())
	}
	write(t, dir, "bad.jsonl", "")
	res, err := local.Run(t.Context(), r.Plans[0], dir, nil, stock.Program(), local.Options{Workers: 2, Memory: memory})
	if err != nil {
		t.Fatal(err)
	}
	got := shuffleResult{plan: r.Plans[0], rows: lines(t, dir, "out.jsonl"), counts: map[string][3]int64{}}
	for _, line := range lines(t, dir, "bad.jsonl") { // A dead letter's offset depends on how many slices read the source, so it is ignored.
		if line == "" {
			continue
		}
		var deadLetter struct{ Kind, Step, Error, Original string }
		if err := json.Unmarshal([]byte(line), &deadLetter); err != nil {
			t.Fatal(err)
		}
		got.deadLetters = append(got.deadLetters, fmt.Sprint(deadLetter))
	}
	slices.Sort(got.deadLetters)
	for name, c := range res.Counts {
		if joinFilter, ok := res.Counts[name+".sieve"]; ok {
			c.In, got.passedFilter = joinFilter.In, joinFilter.Out
			c.Rejected = c.Merge(joinFilter).Rejected
		}
		if !strings.HasSuffix(name, ".parts") && !strings.HasSuffix(name, ".sieve") && name != "bad" {
			got.counts[name] = [3]int64{c.In, c.Out, c.Rejected["unmatched"]}
		}
		got.spilled += res.Usage[name].Spilled
	}
	return got
}

func TestParallelSteps(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := shuffleInputs(t)
	const picks = `a="first(text)", z="last(weight)", rows="count()", total="sum(n)", mean="mean(weight)", texts="count_distinct(text)", top="max(text)"`
	for name, c := range map[string]struct {
		steps                           string
		ordered, rejects, spills, empty bool
		limited                         bool // the merging sort receives only the rows that can be within the limit, so its counts differ
	}{
		"aggregate":                     {steps: `@step("aggregate", key=[shop], ` + picks + `) PARALLEL`},
		"many groups":                   {steps: `@step("aggregate", key=[text, shop], a="first(n)", z="last(n)") PARALLEL`, spills: true},
		"groups that follow each other": {steps: `@step("derive", k="n - n % 2"); @step("aggregate", key=[k, digits], a="first(text)", z="last(weight)") PARALLEL`},
		"float keys":                    {steps: `@step("aggregate", key=[weight], a="first(n)", rows="count()") PARALLEL`},
		"list":                          {steps: `@step("aggregate", key=[shop], all="list(n)", middle="median(n)") PARALLEL`},
		"no key":                        {steps: `@step("aggregate", key=[], rows="count()", total="sum(weight)") PARALLEL`},
		"rejected rows":                 {steps: `@step("aggregate", key=[shop], total="sum(int(digits))", z="last(n)") PARALLEL`, rejects: true},
		"no rows":                       {steps: `@step("filter", where="n < 0"); @step("aggregate", key=[shop], rows="count()") PARALLEL; @step("sort", by=[rows]) PARALLEL`, empty: true},
		"pivot":                         {steps: `@step("pivot", key=[shop], column=digits, values=[x, "7"], value="sum(n)") PARALLEL`},
		"distinct":                      {steps: `@step("distinct", key=[shop, weight]) PARALLEL`},
		"distinct rows":                 {steps: `@step("select", fields=[shop, weight]); @step("distinct") PARALLEL; @step("select", fields=[weight], name="one")`},
		"sort":                          {steps: `@step("sort", by=["-weight", shop]) PARALLEL`, ordered: true, spills: true},
		"sort and limit":                {steps: `@step("sort", by=[weight]) PARALLEL; @step("limit", n=70)`, ordered: true, limited: true},
		"top":                           {steps: `@step("top", n=2, by=[weight], key=[shop]) PARALLEL`},
		"top of all":                    {steps: `@step("top", n=70, by=["-shop"]) PARALLEL`, ordered: true, limited: true},
		"window":                        {steps: `@step("window", key=[text], before="lag(n)", rank="row_number()") PARALLEL`},
		"row by row":                    {steps: `@step("derive", d="int(digits)") PARALLEL; @step("filter", where="n % 2 == 0")`, rejects: true},
		"conditions":                    {steps: `@step("top", n=1, by=[n], key=[text], when="n > 999") PARALLEL; @discard("few", from="sales", when="otherwise"); @step("select", from="top", fields=[n])`},
		"inner join":                    {steps: `@step("join", with="shops", on="shop=id") PARALLEL`, rejects: true},
		"unmatched rows":                {steps: `@step("join", with="shops", on="shop=id") PARALLEL; @discard("known"); @step("select", from="join.unmatched", fields=[n, text])`},
		"full join":                     {steps: `@step("join", with="shops", on="shop=id", kind=full) PARALLEL`},
		"semi join":                     {steps: `@step("join", with="shops", on="shop=id", kind=semi) PARALLEL`},
		"texts as keys":                 {steps: `@step("filter", where="n % 700 == 0", name="few"); @step("top", n=9, by=[n], key=[shop], name="some"); @source("file://sales.jsonl", name="again", on_error=fail); @step("join", from="again", with="some", on=["text=text", "digits=digits"], on_error=skip) PARALLEL`},
		"few rows":                      {steps: `@step("filter", where="n % 50 == 0"); @step("derive", d="int(digits)") PARALLEL`, rejects: true},
		"right join":                    {steps: `@step("join", with="shops", on="shop=id", kind=right) PARALLEL`},
		"no partners":                   {steps: `@step("filter", from="shops", where="id > 9999", name="none"); @step("join", from="sales", with="none", on="shop=id", on_error=skip) PARALLEL; @discard("all", from="shops", name="unused"); @step("select", from="join", fields=[n])`, empty: true},
		"anti join":                     {steps: `@step("join", with="shops", on="shop=id", kind=anti) PARALLEL`},
		"broadcast":                     {steps: `@step("join", with="shops", on="shop=id", kind=left) BROADCAST`},
		"cross join":                    {steps: `@step("filter", where="n % 3000 == 0"); @step("join", with="shops", kind=cross) PARALLEL`},
		"join with itself":              {steps: `@step("filter", where="n < 50", name="few"); @step("join", from="sales", with="few", on="text=text", kind=semi) BROADCAST`},
		"a chain": {
			steps:   `@step("join", with="shops", on="shop=id", on_error=skip) PARALLEL; @step("aggregate", key=[city], total="sum(n)") PARALLEL; @step("sort", by=[city]) PARALLEL`,
			ordered: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			for file, shapes := range map[string][][2]int{"sales.jsonl": {{1, 3}, {3, 3}}, "sales.parquet": {{3, 2}}} {
				want := runShuffled(t, dir, shufflePipeline(file, 1, 1, c.steps), 0)
				if (len(want.rows) == 0 || want.rows[0] == "") != c.empty || (len(want.deadLetters) > 0) != c.rejects {
					t.Fatalf("%s: the single-slice run has %d rows and %d dead letters; want no rows = %t, dead letters = %t", file, len(want.rows), len(want.deadLetters), c.empty, c.rejects)
				}
				for i, shape := range shapes {
					memory := int64(256<<10) * int64(i)
					got := runShuffled(t, dir, shufflePipeline(file, shape[0], shape[1], c.steps), memory)
					caseName := fmt.Sprintf("%s in %d slices, the steps in %d", file, shape[0], shape[1])
					if !c.ordered {
						slices.Sort(got.rows)
						slices.Sort(want.rows)
					}
					if !slices.Equal(got.rows, want.rows) || !slices.Equal(got.deadLetters, want.deadLetters) {
						t.Errorf("%s: the output (%d rows, %d dead letters) differs from the single-slice output (%d rows, %d dead letters)", caseName, len(got.rows), len(got.deadLetters), len(want.rows), len(want.deadLetters))
					}
					if !c.limited && !reflect.DeepEqual(got.counts, want.counts) {
						t.Errorf("%s: the counts are %v, want %v", caseName, got.counts, want.counts)
					}
					if len(got.plan.Slices) < shape[1] || c.spills && memory > 0 && got.spilled == 0 {
						t.Errorf("%s: got %d slices and %d spilled bytes; want at least %d slices, spilling = %t", caseName, len(got.plan.Slices), got.spilled, shape[1], c.spills && memory > 0)
					}
				}
			}
		})
	}
}

// A step that can process any subset of the rows runs in the slices of its source, so the rows keep their order.
func TestParallelStepsFollowTheirSource(t *testing.T) {
	dir := shuffleInputs(t)
	for _, steps := range []string{
		`@step("join", with="shops", on="shop=id", kind=left) BROADCAST; @step("limit", n=20000)`,
		`@step("aggregate", key=[], a="first(text)", z="last(text)") PARALLEL`,
	} {
		want, got := runShuffled(t, dir, shufflePipeline("sales.jsonl", 1, 1, steps), 0), runShuffled(t, dir, shufflePipeline("sales.jsonl", 3, 3, steps), 0)
		if len(want.rows) == 0 || !slices.Equal(got.rows, want.rows) {
			t.Errorf("%s: the output (%d rows) differs from the single-slice output (%d rows)", steps, len(got.rows), len(want.rows))
		}
	}
}

// Partial results that have no keys in common bypass the aggregate's tables. Late in the stream, some keys do
// repeat.
func TestManyPartialResults(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := t.TempDir()
	var rows strings.Builder
	for i := range 360_000 {
		fmt.Fprintf(&rows, `{"key":%d,"kg":%d}`+"\n", i/3%110_000, i)
	}
	write(t, dir, "rows.jsonl", rows.String())
	const steps = `@step("aggregate", key=[key], a="first(weight)", z="last(weight)", total="sum(weight)") PARALLEL`
	want, got := runShuffled(t, dir, shufflePipeline("rows.jsonl", 1, 1, steps), 0), runShuffled(t, dir, shufflePipeline("rows.jsonl", 2, 2, steps), 0)
	slices.Sort(want.rows)
	slices.Sort(got.rows)
	if len(got.rows) != 110_000 || !slices.Equal(got.rows, want.rows) {
		t.Errorf("the output (%d rows) differs from the single-slice output (%d rows); want 110,000 rows", len(got.rows), len(want.rows))
	}
}

func TestUnmatchedRowsAreNotShuffled(t *testing.T) {
	got := runShuffled(t, shuffleInputs(t), shufflePipeline("sales.jsonl", 2, 3, `@step("join", with="shops", on="n=id", kind=semi) PARALLEL`), 0)
	if matched := int64(len(got.rows)); matched < 500 || got.passedFilter < matched || got.passedFilter > 2*matched {
		t.Errorf("%d of 30,000 rows were shuffled and %d have a match; want at least 500 matches and 1 to 2 times as many shuffled", got.passedFilter, matched)
	}
}

func TestOnlyColumnsInUseAreShuffled(t *testing.T) {
	p := runShuffled(t, shuffleInputs(t), shufflePipeline("sales.jsonl", 2, 3, `@step("aggregate", key=[shop], total="sum(n)") PARALLEL`), 0).plan
	edges := slices.DeleteFunc(slices.Clone(p.Edges), func(e plan.Edge) bool { return !e.Remote })
	if len(edges) != 1 {
		t.Fatalf("got %d edges between slices, want one for all copies", len(edges))
	}
	for _, e := range edges {
		if f := p.Schemas[e.Schema].Fields; len(f) != 2 || f[0].Name != "n" || f[1].Name != "shop" || !e.Partial {
			t.Errorf("edge %+v carries fields %v, want a partial edge with n and shop", e, f)
		}
	}
}

func TestInvalidParallelStepsAreRejected(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	dir := shuffleInputs(t)
	const join = `@step("join", with="shops", on="shop=id", kind=left) PARALLEL; `
	for steps, want := range map[string]string{
		`@step("limit", n=3) PARALLEL`:                                    "selects a fixed number of rows",
		`@step("sample", n=3) PARALLEL`:                                   "selects a fixed number of rows",
		`@step("window", by=[n], r="rank()") PARALLEL`:                    "without a key",
		`@step("join", with="shops", on="shop=id", kind=right) BROADCAST`: "which right rows are unmatched",
		`@step("distinct") BROADCAST`:                                     "is not a join",
		`@step("aggregate", key=[], a="first(n)") PARALLEL`:               "first() depends on row order",
		join + `@step("limit", n=3)`:                                      "limit depends on row order",
		join + `@step("sample", fraction=0.5)`:                            "sample depends on row order",
		join + `@step("distinct", key=[city])`:                            "the row that distinct keeps depends on row order",
		join + `@step("window", key=[city], before="lag(n)")`:             "lag() depends on row order",
		join + `@step("aggregate", key=[city], all="list(n)") PARALLEL`:   "list() depends on row order",
	} {
		if got := run(t, dir, withCopies(t, dir, shufflePipeline("sales.jsonl", 1, 3, steps))); got.err == nil || !strings.Contains(got.err.Error(), want) {
			t.Errorf("%s: %v; want %q", steps, got.err, want)
		}
	}
}
