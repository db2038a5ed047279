package streamtest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/llm/chat"
	"github.com/runink/runink/pipeline/llm/llmtest"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

const versionContract = `{apiVersion: v3.1.0, kind: DataContract, id: version, version: 1.0.0, status: active, schema: [{name: version, properties: [
  {name: id, logicalType: integer, required: true}, {name: seq, logicalType: integer, required: true}, {name: side, logicalType: string, required: true},
  {name: k, logicalType: integer}, {name: v, logicalType: integer}, {name: s, logicalType: string}, {name: f, logicalType: string}]}]}`

// changingTables defines the tables a and b. The latest version of a row says which of them has it, if any.
const changingTables = `@source("file://log/", follow=true) @contract("version.odcs.yaml")

@source("file://fixed.jsonl") @contract("version.odcs.yaml")

@step("top", from=log, name=latest, n=1, key=[id], by=["-seq"])

@step("filter", from=latest, name=a, where="side == 'a'")

@step("filter", from=latest, name=b, where="side == 'b'")

@discard("not every test reads them", from=[a, b, fixed])

`

func randomVersions(random *rand.Rand, first, n int) (lines string) {
	pick := func(values string) string {
		all := strings.Fields(values)
		return all[random.IntN(len(all))]
	}
	for i := range n {
		lines += fmt.Sprintf(`{"id":%d,"seq":%d,"side":%q,"k":%s,"v":%s,"s":%s,"f":%q}`+"\n", random.IntN(40), first+i, pick("a a b deleted"),
			pick("1 2 3 4 5 6 null"), pick("-300 0 1 2 70000 null"), pick(`"" "x" "xy" "é" null`), pick("0.1 0.2 0.3 -0.7 1e100 -1e100 1e-100 3 5 inf nan"))
	}
	return lines
}

// currentRows returns the rows that remain after applying a file of changes.
func (s pipelineDir) currentRows(file string) (rows []string) {
	s.Helper()
	copies := map[string]int{}
	for _, line := range s.lines(file) {
		if row, ok := strings.CutSuffix(line, `,"op":"delete"}`); ok {
			copies[row+"}"]--
		} else {
			copies[strings.Replace(line, `,"op":"insert"}`, "}", 1)]++
		}
	}
	for row, n := range copies {
		if n < 0 {
			s.Fatalf("%s deletes %s, which it does not have", file, row)
		}
		rows = append(rows, slices.Repeat([]string{row}, n)...)
	}
	slices.Sort(rows)
	return rows
}

func incrementalPipeline(step string) string {
	if !strings.HasPrefix(step, "@") {
		step = `@step("sql", name=query) COPIES` + "\n\"\"\"\n" + step + "\n\"\"\""
	}
	return withFastCheckpoints(changingTables + step + "\n\n" + `@sink("file://out.jsonl")` + "\n\n" + `@dlq("file://rejected.jsonl")`)
}

// timed gives the rows of a table times around a change of the clocks.
const timed = `WITH t AS (SELECT *, TIMESTAMP '2024-10-20' + id * INTERVAL '11 hours' + k * INTERVAL '11 hours' AS at FROM a) `

func inHavana(query string) string {
	return `@step("sql", name=query) @window(zone="America/Havana") COPIES` + "\n\"\"\"\n" + query + "\n\"\"\""
}

var incrementalCases = []string{
	`SELECT b.s, count(*) AS n, sum(a.v) AS total, max(a.v) AS top FROM a JOIN b USING (k) GROUP BY b.s`,
	`SELECT count(*), count(v), sum(v), avg(v), min(s), max(s), median(v), count(DISTINCT s), sum(DISTINCT v) FROM a WHERE k = 1 AND id < 15`,
	`SELECT k, sum(x)::TEXT, avg(x)::TEXT, var_pop(x)::TEXT, min(x)::TEXT, max(x)::TEXT, count(DISTINCT x) FROM (SELECT k, f::DOUBLE AS x FROM a) GROUP BY k`,
	`SELECT k, arg_max(s, seq), arg_min(v, seq), string_agg(s, '+' ORDER BY id DESC), bool_or(v > 0), max(v) FILTER (WHERE s = 'x') FROM a GROUP BY k`,
	`SELECT n, count(*) AS groups FROM (SELECT count(*) AS n FROM a GROUP BY k HAVING sum(v) > 0) GROUP BY n`,
	`SELECT k, s, sum(v::DECIMAL(30, 18)) AS total, max(v::DECIMAL(30, 18)) AS top FROM a GROUP BY ROLLUP (k, s)`,
	`SELECT a.s, b.v FROM a LEFT JOIN b ON a.k = b.k AND a.v < b.v`,
	`SELECT a.k, b.k, a.s, b.s FROM a FULL JOIN b ON a.k = b.k AND a.s <> b.s`,
	`SELECT x.id, y.id FROM a x RIGHT JOIN a y ON x.k = y.id`,
	`SELECT s FROM a WHERE EXISTS (SELECT 1 FROM b WHERE b.k = a.k) AND NOT EXISTS (SELECT 1 FROM b WHERE b.s = a.s AND b.v > a.v)`,
	`SELECT id FROM a WHERE k NOT IN (SELECT k FROM b WHERE v = 1)`,
	`SELECT id, (SELECT count(*) FROM b WHERE b.k = a.k) AS n FROM a WHERE v > (SELECT min(v) FROM b)`,
	`SELECT (SELECT count(*) FROM a) AS x, (SELECT max(v) FROM b WHERE id < 0) AS y`,
	`SELECT k FROM a EXCEPT ALL SELECT k FROM b`,
	`SELECT k, s FROM a UNION SELECT k, s FROM fixed UNION ALL SELECT 9, 'z'`,
	`SELECT id, v FROM a ORDER BY v DESC, id LIMIT 4 OFFSET 1`,
	`SELECT * FROM (SELECT k, v, rank() OVER (PARTITION BY k ORDER BY v DESC) AS r FROM a) WHERE r <= 2`,
	`SELECT id, lag(v) OVER w, sum(v) OVER w FROM a WINDOW w AS (PARTITION BY k ORDER BY id)`,
	`SELECT id, median(v) OVER w, len(list(v) OVER w), string_agg(s) OVER w FROM a WINDOW w AS (PARTITION BY k ORDER BY id)`,
	`SELECT DISTINCT ON (k) k, s FROM a ORDER BY k, seq DESC`,
	`SELECT fixed.id, count(a.id) AS n FROM fixed LEFT JOIN a USING (k) GROUP BY fixed.id`,
	`SELECT b.s, count(*) AS n, count(a.v) AS present, sum(a.v) AS total FROM b LEFT JOIN a USING (k) GROUP BY b.s`,
	`SELECT b.s, fixed.v, min(a.s), sum(a.v) FROM a LEFT JOIN b USING (k) JOIN fixed ON fixed.k = a.k GROUP BY ALL`,
	`SELECT b.s, sum(x)::TEXT FROM (SELECT k, max(f::DOUBLE) AS x FROM a WHERE f NOT IN ('inf', 'nan') GROUP BY k, id) JOIN b USING (k) GROUP BY b.s`,
	`SELECT k, sum(x) AS total FROM a, unnest([v, id]) t(x) GROUP BY k`,
	`SELECT x.s, max(y.v) AS top, count(DISTINCT y.k) AS n FROM log x JOIN log y USING (id) GROUP BY x.s`,
	timed + `SELECT window_start, window_end, max(v) FROM tumble(t, at, INTERVAL '1 week') GROUP BY ALL`,
	timed + `SELECT window_end, b.s, count(*) FROM hop(t, at, INTERVAL '7 hours', INTERVAL '21 hours') LEFT JOIN b USING (k) GROUP BY ALL`,
	timed + `SELECT window_start, window_end, s, count(*) FROM session(t, at, INTERVAL '33 hours') WHERE id > 2 GROUP BY ALL`,
	inHavana(timed + `SELECT window_start, window_end, count(*) FROM hop(t, at, INTERVAL '1 day', INTERVAL '1 week') GROUP BY ALL`),
	inHavana(timed + `SELECT window_start, s, count(*) FROM hop(t, at, INTERVAL '1 month', INTERVAL '3 months') GROUP BY window_start, ROLLUP (s)`),
	`SELECT a.s, b.v FROM a ASOF LEFT JOIN b ON a.k = b.k AND a.v >= b.v`,
	`SELECT a.id, b.id FROM a ASOF JOIN b ON b.id + 1 > a.id WHERE b.v > 0`,
	`SELECT x.id, a.id, y.seq FROM fixed x ASOF LEFT JOIN a ON a.id < x.id ASOF LEFT JOIN fixed y ON a.k <= y.seq`,
	`@step("aggregate", from=log, key=[k], first="first(s)", last="last(v)", all="list(id)", best="max_by(id, v)") COPIES`,
	`@step("aggregate", from=a, key=[k], r="sum(id) / count()", d="count_distinct(s, v)", l="last(id, by=[v, -seq])", bad="sum(int(f))") COPIES`,
	`@step("top", from=log, n=2, key=[k], by=["-v"]) COPIES`,
	`@step("window", from=log, key=[k], by=[v], max_rank=2, n="row_number()") COPIES`,
	`@step("join", from=a, with=b, on=k, kind=full) COPIES`,
	`@step("join", from=a, with=fixed, on=k, kind=left) COPIES`,
	`@step("select", from=a, fields=[k, s]) COPIES` + "\n\n" + `@step("distinct") COPIES`,
}

// After each run, the stream's rows equal those of a batch run. Between runs, the bounded table, the number of copies
// and the memory change.
func TestIncrementalResultsEqualBatchResults(t *testing.T) {
	for i, step := range incrementalCases {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			if i > 0 {
				testenv.Needs(t, testenv.Time)
			}
			t.Parallel()
			t.Log(step)
			stream, batch, random, rows := newPipelineDir(t), newPipelineDir(t), rand.New(rand.NewPCG(1, uint64(i))), 0
			put := func(name, text string) {
				stream.put(name, text)
				batch.put(name, text)
			}
			change := func(n int) {
				put(fmt.Sprintf("log/%04d.jsonl", rows), randomVersions(random, rows, n))
				rows += n
			}
			put("version.odcs.yaml", versionContract)
			for run := 0; run < 4 && !t.Failed(); run++ {
				put("fixed.jsonl", randomVersions(random, 0, 5))
				change(50)
				p := stream.plan(strings.ReplaceAll(incrementalPipeline(step), "COPIES", []string{"", "@parallel(2)", "@parallel(3)", ""}[run]))
				stream.start(p, local.Options{}).crash()
				r := stream.start(p, local.Options{Memory: int64(run%2) << 16})
				for _, n := range []int{1, 5, 20} {
					r.await("log", rows)
					change(n)
				}
				r.await("log", rows)
				r.end()
				once := batch.plan(strings.NewReplacer("COPIES", "", ", follow=true", "").Replace(incrementalPipeline(step)))
				_, err := local.Run(t.Context(), once, batch.dir, nil, batch.program, local.Options{})
				batch.must(err)
				batch.wantLines("out.jsonl", stream.currentRows("out.jsonl")...)
			}
		})
	}
}

func newChangingTables(t *testing.T) pipelineDir {
	s := newPipelineDir(t)
	s.put("version.odcs.yaml", versionContract)
	s.put("fixed.jsonl", "")
	s.putVersion(1, 1, "a", "ann")
	return s
}

func (s pipelineDir) putVersion(seq, id int, side, text string) {
	s.put(fmt.Sprintf("log/%d.jsonl", seq), fmt.Sprintf(`{"id":%d,"seq":%d,"side":%q,"k":1,"v":1,"s":%q,"f":"1"}`+"\n", id, seq, side, text))
}

func (s pipelineDir) runIncrementally(step string, rows int, o local.Options) {
	s.Helper()
	r := s.start(s.plan(strings.ReplaceAll(incrementalPipeline(step), "COPIES", "")), o)
	r.await("log", rows)
	r.end()
}

func TestChangingRowsAreAggregatedBeforeAJoin(t *testing.T) {
	for query, want := range map[string]int{
		`SELECT b.s, sum(a.v) FROM a JOIN b USING (k) GROUP BY ALL`:      2,
		`SELECT b.s, a.s, sum(a.v) FROM a JOIN b USING (k) GROUP BY ALL`: 1,
		`SELECT b.s, sum(a.v) FROM a FULL JOIN b USING (k) GROUP BY ALL`: 1,
	} {
		got := 0
		for _, b := range newChangingTables(t).plan(strings.ReplaceAll(incrementalPipeline(query), "COPIES", "")).Blocks {
			if b.Step != nil && b.Step.Kind == "aggregate" {
				got++
			}
		}
		if got != want {
			t.Errorf("%s has %d aggregates, want %d", query, got, want)
		}
	}
}

// Each run changes all rows in random order, and the changes of one checkpoint are many times the memory.
func TestChangesLargerThanMemory(t *testing.T) {
	const rows = 3000
	const step = `SELECT count(*) AS n, count(y.id) AS matched, sum(y.v) AS total FROM a x LEFT JOIN a y ON x.s = y.s AND y.k = 1`
	s, random := newChangingTables(t), rand.New(rand.NewPCG(1, 2))
	for version := 2; version <= 3; version++ {
		var lines strings.Builder
		for _, id := range random.Perm(rows) {
			fmt.Fprintf(&lines, `{"id":%d,"seq":%d,"side":"a","k":%d,"v":%[2]d,"s":"%0100[1]d","f":"1"}`+"\n", id, version, id%version)
		}
		s.put(fmt.Sprintf("log/%d.jsonl", version), lines.String())
		s.runIncrementally(step, 1+(version-1)*rows, local.Options{Memory: 64 << 10})
		want := fmt.Sprintf(`{"n":%d,"matched":%d,"total":%[1]d}`, rows, rows/version)
		if got := s.currentRows("out.jsonl"); !slices.Equal(got, []string{want}) {
			t.Fatalf("after version %d, got %q, want %s", version, got, want)
		}
	}
}

func TestRejectedRowIsNotRetracted(t *testing.T) {
	const step = `@step("aggregate", from=a, key=[k], total="sum(int(s))")`
	s := newChangingTables(t)
	s.runIncrementally(step, 1, local.Options{})
	s.putVersion(2, 1, "a", "7")
	s.runIncrementally(step, 2, local.Options{})
	s.wantLines("out.jsonl", `{"k":1,"total":7,"op":"insert"}`)
	if rejected := s.lines("rejected.jsonl"); len(rejected) != 1 {
		t.Errorf("got dead letters %q, want one", rejected)
	}
}

func TestModelAnswerIsRetractedWithoutAskingAgain(t *testing.T) {
	const step = `@llm("test:small", from=a, prompt="prompt.md", input=[s], output="topic.odcs.yaml", budget="9000 tokens", per=1d)` + "\n\n" + `@step("select", fields=[topic])`
	var requests atomic.Int64
	provider := llmtest.Start(t, func(w http.ResponseWriter, r *llmtest.Request) {
		r.Answer(w, llmtest.Label("topic", fmt.Sprint("answer ", requests.Add(1)), 0.8)...)
	})
	s := newChangingTables(t)
	s.labelPipeline("")
	s.put("prompt.md", "Name the topic of {{s}}.")
	for seq := 1; seq <= 2; seq++ {
		env := map[string]string{"RUNINK_LLM_TEST_URL": provider.URL, chat.CacheVariable: t.TempDir()}
		models := chat.New(llm.Setup{StateDir: t.TempDir(), Getenv: func(name string) string { return env[name] }})
		s.runIncrementally(step, seq, local.Options{Models: models})
		s.must(models.Close())
		s.putVersion(seq+1, 1, "a", "bob")
	}
	s.wantLines("out.jsonl", `{"topic":"answer 1","op":"insert"}`, `{"topic":"answer 1","op":"delete"}`, `{"topic":"answer 2","op":"insert"}`)
}

func TestEditedIncrementalPipelineMustReread(t *testing.T) {
	const step = `@step("aggregate", from=a, key=[k], n="count()")`
	s := newChangingTables(t)
	s.runIncrementally(step, 1, local.Options{})
	for old, edited := range map[string]string{"side == 'a'": "side != 'b'", `n="count()"`: `n="count()", m="max(v)"`, "from=a,": "from=b,"} {
		s.start(s.plan(strings.Replace(incrementalPipeline(step), old, edited, 1)), local.Options{}).wantFailure("must be computed again")
	}
	s.runIncrementally(step+" @parallel(2)", 1, local.Options{})
}

func TestForgettingInIncrementalState(t *testing.T) {
	const step = `@step("join", from=a, with=b, on=k, kind=left)` + "\n\n" + `@step("aggregate", key=[k], s="min(s)")`
	for _, deletedFirst := range []bool{true, false} {
		s := newChangingTables(t)
		s.putVersion(2, 2, "a", "bob")
		s.runIncrementally(step, 2, local.Options{})
		if s.putVersion(3, 1, "deleted", ""); deletedFirst {
			s.runIncrementally(step, 3, local.Options{})
		}
		if found, segments := s.forget("ann", "s"); strings.Contains(segments, "ann\x00") || found.Dropped == 3 == deletedFirst {
			t.Errorf("got %+v and %q", found, segments)
		}
		s.putVersion(4, 3, "a", "al")
		s.runIncrementally(step, 4, local.Options{})
		if lines := s.lines("out.jsonl"); !slices.Contains(lines, `{"k":1,"s":"al","op":"insert"}`) {
			t.Errorf("got %q", lines)
		}
	}
}

func TestStepsThatCannotRetract(t *testing.T) {
	s := newChangingTables(t)
	for step, want := range map[string]string{
		`"aggregate", key=[k], n="count()", ttl=1d)`:                                    "remove ttl=",
		`"aggregate", key=[k], n="count()") @window(tumbling=1m, time=arrival)`:         "truncated time",
		`"aggregate", key=[k], n="last(v)")`:                                            "max_by",
		`"distinct", key=[k])`:                                                          "top(n=1",
		`"window", key=[k], n="row_number()")`:                                          "add by=",
		`"sample", fraction=0.5)`:                                                       "filter on the key",
		`"join", with=fixed, on=k, refresh=1m)`:                                         "remove refresh=",
		`"join", with=b, on=k, latest=true)`:                                            "updated or deleted later",
		`"derive", op="1")`:                                                             "rename that column",
		`"select", fields=[k]) @quality("duplicateValues", column=k, mustBeLessThan=9)`: "this rule cannot",
	} {
		if _, err := s.compile(incrementalPipeline("@step(" + strings.Replace(step, ",", ", from=a,", 1))); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\nwant %q, got %v", step, want, err)
		}
	}
}
