package tasks_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/tasks/taskstest"
	"github.com/runink/runink/tools/testenv"
)

// skewedCase is a random pipeline whose rows do not spread over its keys.
type skewedCase struct {
	blocks []string
	// divided is a part of the name of a stage that must have several tasks.
	divided string
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// writeSkewedData writes rows.csv, in which half of the rows have no k and most others have the same, and few.csv.
func writeSkewedData(t *testing.T, r *rand.Rand) string {
	t.Helper()
	dir, padding, times := t.TempDir(), strings.Repeat("x", pick(r, 1, 1, 1, 1, 1, 200)), pick(r, 3, 200, 1_000_000)
	orNull := func(v any) string { return pick(r, fmt.Sprint(v), fmt.Sprint(v), fmt.Sprint(v), "") }
	writeFile(t, dir, "rows.csv", lines("id,k,t,n,f,s,d,at,padding", 5000+r.IntN(5000), func(i int) string {
		k := pick(r, "", "", "", "", "7", "7", "7", fmt.Sprint(r.IntN(40)))
		at := fmt.Sprintf("2024-01-%02dT%02d:00:00Z", 1+r.IntN(28), r.IntN(24))
		return fmt.Sprint(i, ",", k, ",", r.IntN(times), ",", orNull(r.IntN(3000)), ",", orNull(r.NormFloat64()*1e6), ",", orNull(fmt.Sprint("s", r.IntN(900))), ",", r.IntN(700), ",", at, ",", padding)
	}))
	writeFile(t, dir, "few.csv", lines("key,low", 9, func(i int) string { return fmt.Sprint(pick(r, 7, 7, 8, 99), ",", pick(r, -1, 5, 350, 699, 700)) }))
	return dir
}

const skewedRows = `@source("file://rows.csv", name="rows", types=["f=float64"])`

func randomFrame(r *rand.Rand, hasOrder bool) string {
	frames := []string{
		"", ", rows=[unbounded, unbounded]", ", rows=[-3, 2]", ", rows=[-700, 600]", ", rows=[current, unbounded]", ", rows=[-d, d]", ", rows=[-2, -1], exclude=current",
	}
	if hasOrder {
		frames = append(frames, ", groups=[-1, 1], exclude=ties", ", groups=[1, unbounded], exclude=group", ", range=[t - 1, t + d]", ", range=[t - 2, current]")
	}
	return pick(r, frames...)
}

func skewedWindow(r *rand.Rand) skewedCase {
	key, by := pick(r, "", "key=[k], "), pick(r, "", "by=[t], ", "by=[t], ", `by=["-s", t], `, "by=[at], span=2d, ")
	args := key + by
	if by != "" && r.IntN(8) == 0 {
		args += fmt.Sprintf("max_rank=%d, ", pick(r, 100, 4500))
	}
	for i := range 1 + r.IntN(4) {
		frame := randomFrame(r, strings.HasSuffix(by, "t], "))
		// These functions keep the values of a frame in memory, so their frames are small or few.
		small := pick(r, ", rows=[-3, 2]", ", rows=[-40, current], exclude=current", ", rows=[-(d % 9), 1]")
		args += fmt.Sprintf(`w%d="%s", `, i, pick(r,
			"row_number()", "rank()", "dense_rank()", "percent_rank()", "cume_dist()", "ntile(7)", "lag(s)", "lead(f, 900)", "lag(n, d, -1)",
			"nth_value(s, d"+frame+")", "count(n"+frame+")", "sum(n"+frame+")", "sum(f"+frame+")", "mean(f"+frame+")", "stddev(f"+frame+")", "corr(f, n"+frame+")",
			"min(s"+frame+")", "max(f"+frame+")", "first(s"+frame+")", "last(n"+frame+")", "max_by(s, n"+frame+")",
			"median(n"+small+")", "percentile_disc(s, 0.3"+small+")", "count_distinct(s"+small+")", "list(n"+small+")",
			"count_distinct(n, rows=[unbounded, unbounded])", "median(f, rows=[unbounded, unbounded])",
		))
	}
	return skewedCase{[]string{skewedRows, `@step("window", ` + strings.TrimSuffix(args, ", ") + ")"}, "finish window"}
}

func skewedTop(r *rand.Rand) skewedCase {
	return skewedCase{[]string{skewedRows, fmt.Sprintf(`@step("top", key=[k], by=[t], n=%d)`, pick(r, 2500, 100_000))}, "finish top"}
}

func skewedJoin(r *rand.Rand) skewedCase {
	options := "kind=" + pick(r, "inner", "left", "right", "full", "semi", "anti") + pick(r, "", `, where="d > low"`, `, where="d + low == 700"`, `, where="d % 7 > 700 % (id - low)"`)
	if r.IntN(5) == 0 {
		options = "kind=" + pick(r, "inner", "left") + `, asof="low >= d"`
	}
	join := `@step("join", from="few", with="rows", on="key=k", ` + options + ")"
	return skewedCase{[]string{skewedRows, `@source("file://few.csv")`, join}, "look up the keys"}
}

// skewedTotals has an aggregate whose largest group has all rows.
func skewedTotals(r *rand.Rand) skewedCase {
	calls := `ids="count_distinct(id)"`
	for i := range r.IntN(4) {
		calls += fmt.Sprintf(`, a%d="%s"`, i, pick(r,
			"count()", "count_distinct(s)", "count_distinct(f)", "count_distinct(s, n)", "count_distinct(at, where=d > 9000)", "count_distinct(n)",
			"sum(n, distinct=true)", "sum(f)", "stddev(f)", "first(s)", "last(n)", "max_by(s, f)", "median(d)",
		))
	}
	if r.IntN(2) == 0 {
		return skewedCase{[]string{skewedRows, `@step("aggregate", key=[], ` + calls + ")"}, "merge the groups"}
	}
	levels := pick(r, "rollup", "cube", `["n", "", "k, n"]`)
	return skewedCase{[]string{skewedRows, `@step("aggregate", key=[k, n], subtotals=` + levels + ", " + calls + ")"}, "finish aggregate"}
}

// mergedBranches divides a stream and merges it again, perhaps twice.
func mergedBranches(r *rand.Rand) skewedCase {
	blocks, from := []string{skewedRows, `@source("file://few.csv")`, `@step("join", name="joined", from="rows", with="few", on="k=key", kind=anti)`}, "joined"
	for round := range 1 + r.IntN(2) {
		var branches []string
		for i := range 2 + r.IntN(2) {
			name := fmt.Sprintf("branch_%d_%d", round, i)
			step := pick(r, `"filter", where="d < 500"`, `"filter", where="700 % d > 9", on_error=dlq`, `"derive", d="d + 1"`, `"join", with="few", on="d=low", kind=anti`)
			blocks, branches = append(blocks, fmt.Sprintf(`@step(%s, name=%q, from=%q)`, step, name, from)), append(branches, name)
		}
		r.Shuffle(len(branches), func(i, j int) { branches[i], branches[j] = branches[j], branches[i] })
		from = fmt.Sprint("merged_", round)
		step := pick(r, `"union"`, `"union"`, `"except"`, `"intersect"`, `"except", all=true`, `"distinct", key=[n]`, `"sort", by=[k]`, `"limit", n=9000`)
		blocks = append(blocks, fmt.Sprintf(`@step(%s, name=%q, from=[%s])`, step, from, strings.Join(branches, ", ")))
	}
	if r.IntN(3) == 0 {
		blocks = append(blocks, `@sink("file://out/both.csv", name="both", from=[joined, rows])`)
	}
	return skewedCase{blocks, "read rows"}
}

var skewedCases = []func(*rand.Rand) skewedCase{skewedWindow, skewedJoin, mergedBranches, skewedTotals, skewedWindow, skewedTop}

// Whatever the keys, a pipeline gives the same result in little memory and as tasks, and its work is divided.
// RUNINK_TRIALS and RUNINK_SEED select the trials.
func TestSkewedKeys(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	first := testenv.Uint(t, "RUNINK_SEED", 0)
	for seed := first; seed < first+testenv.Uint(t, "RUNINK_TRIALS", uint64(len(skewedCases))); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			c := skewedCases[seed%uint64(len(skewedCases))](r)
			dir, dsl := writeSkewedData(t, r), "Feature: Skew\n\nScenario: Skew\n\n"+pipeline(c.blocks...)
			t.Log(dsl)
			p := compileIn(t, dir, dsl)
			want := run(t, p, dir, stock.Program(), nil, 1<<30)
			if want.err != nil {
				t.Fatal(want.err)
			}
			const memory = 256 << 10
			got := run(t, p, dir, stock.Program(), nil, memory)
			got.checkEquals(t, want)
			// A step holds a few batches beyond its budget.
			limit := int64(memory + 3000*len(want.files["rows.csv"])/max(strings.Count(want.files["rows.csv"], "\n"), 1) + 500_000)
			for name, u := range got.Usage {
				if u.Memory > limit {
					t.Errorf("%s used %d bytes of memory, want at most %d", name, u.Memory, limit)
				}
			}
			cluster := &taskstest.Cluster{Workers: 2, Tasks: 12, FailureRate: 0.01, Seed: seed}
			if r.IntN(3) == 0 {
				cluster.Configure = replaceSource("rows", func(s files.Source) files.Source { return querySource{s} })
				c.divided = strings.Replace(c.divided, "read rows", "continue at", 1)
			}
			run(t, p, dir, stock.Program(), cluster, memory).checkEquals(t, want)
			checkDivided(t, cluster, c.divided)
		})
	}
}

// querySource is a source that can be read only once, like the result of a query.
type querySource struct{ files.Source }

func (s querySource) Splits(ctx context.Context) ([]files.Split, error) {
	splits, err := s.Source.Splits(ctx)
	for i := range splits {
		splits[i].Estimate, splits[i].Size, splits[i].Seekable = splits[i].Size, -1, false
	}
	return splits, err
}

// checkDivided checks that a stage with the given text in its name had several tasks.
func checkDivided(t *testing.T, c *taskstest.Cluster, name string) {
	t.Helper()
	if c.Unsplittable != "" {
		t.Fatalf("the pipeline did not run as tasks: %s", c.Unsplittable)
	}
	for _, s := range c.Report.Stages {
		if strings.Contains(s.Name, name) && s.Tasks > 1 {
			return
		}
	}
	t.Errorf("no stage %q has several tasks: %+v", name, c.Report.Stages)
}
