package streamtest

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// In these pipelines, COPIES is replaced by a @parallel annotation that changes from run to run.
var equalPipelines = map[string]string{
	"rows": `@step("filter", from=bids, where="price > 300") COPIES`,
	"tumbling": `@step("aggregate", from=bids, key=[lot], n="count()", total="sum(price)", mean="mean(share)", most="max(who)", people="count_distinct(who)", middle="median(price)")
		@window(tumbling=20s, time=at, lateness=5s) COPIES`,
	"order": `@step("aggregate", from=bids, key=[lot], opening="first(price)", closing="last(who)", prices="list(price)", best="max_by(who, price)", usual="mode(who)", spread="max(price) - mean(price, distinct=true)")
		@window(tumbling=30s, time=at, lateness=5s) COPIES`,
	"sliding": `@step("aggregate", from=bids, key=[lot], n="count()", least="min(price)")
		@window(sliding=1m, every=10s, time=at, lateness=5s) COPIES`,
	"sessions": `@step("aggregate", from=bids, key=[who], n="count()", total="sum(share)")
		@window(session=4s, time=at, lateness=5s) COPIES`,
	"no key": `@step("aggregate", from=bids, key=[], n="count()") @window(tumbling=7s, time=at, lateness=5s)`,
	"windows of windows": `@step("aggregate", from=bids, key=[lot], n="count()", name=counts) @window(tumbling=10s, time=at, lateness=5s) COPIES

		@step("rename", began="window_start", ended="window_end")

		@step("top", n=2, by=["-n", "lot", "began"], name=busiest) @window(tumbling=30s, time=began)`,
	"top": `@step("top", from=bids, n=2, by=["-price"], key=[lot]) @window(sliding=40s, every=20s, time=at, lateness=5s) COPIES`,
	"made time": `@step("derive", from=bids, later="at + duration('1h')")

		@step("aggregate", key=[lot], n="count()") @window(tumbling=20s, time=later, lateness=5s) COPIES`,
	"distinct":  `@step("distinct", from=bids, key=[lot, who], within=1m) @window(time=at, lateness=5s) COPIES`,
	"table":     `@source("file://lots.csv")` + "\n\n" + `@step("join", from=bids, with=lots, on=lot, kind=left) COPIES`,
	"interval":  `@step("join", from=bids, with=asks, on=lot, within=[-2s, 10s], where="price > asks_price", on_error=skip) @window(time=at, lateness=5s) COPIES`,
	"left join": `@step("join", from=bids, with=asks, on=lot, kind=left, within=[0s, 5s]) @window(time=at, lateness=5s) COPIES`,
	"semi join": `@step("join", from=bids, with=asks, on=lot, kind=semi, within=[-5s, 5s]) @window(time=at, lateness=5s) COPIES`,
	"anti join": `@step("join", from=bids, with=asks, on=lot, kind=anti, within=[-5s, 5s]) @window(time=at, lateness=5s) COPIES`,
	"join and window": `@step("join", from=bids, with=asks, on=lot, within=[-5s, 5s], on_error=skip) @window(time=at, lateness=5s) COPIES

		@step("aggregate", key=[who], n="count()") @window(tumbling=10s, time=asks_at)`,
	"union": `@step("union", from=[bids, asks])

		@step("aggregate", key=[lot], n="count()") @window(tumbling=20s, time=at, lateness=5s) COPIES`,
	"SQL tumble":  streamQuery(`SELECT window_end, lot % 9, avg(price), count(DISTINCT who) FROM tumble(bids, at, INTERVAL '20 seconds') WHERE price > 9 GROUP BY 1, 2 HAVING count(*) > 1`),
	"SQL hop":     streamQuery(`SELECT window_start, title, max(price) FROM read('lots.csv') l JOIN hop(bids, at, INTERVAL '10' SECOND, INTERVAL '1' MINUTE) USING (lot) GROUP BY 1, 2`),
	"SQL session": streamQuery(`SELECT who, window_start, window_end, count(*) FROM session(bids, at, INTERVAL '4 seconds') GROUP BY 1, 2, 3`),
	"SQL interval": streamQuery(`SELECT b.*, a.price AS asked FROM bids b LEFT JOIN asks a ON a.lot = b.lot AND a.at > b.at - INTERVAL '2 seconds' AND b.at + INTERVAL '9 seconds' > a.at
		WHERE NOT EXISTS (SELECT 1 FROM asks c WHERE c.who = b.who AND b.at BETWEEN c.at AND c.at + INTERVAL '1 second')`),
	"SQL join and windows": streamQuery(`WITH pairs AS (SELECT b.who, a.at FROM bids b, asks a WHERE a.lot = b.lot AND a.at BETWEEN b.at AND b.at + INTERVAL '5 seconds'),
		counts AS (SELECT who, window_start, count(*) AS n FROM tumble(pairs, at, INTERVAL '10 seconds') GROUP BY 1, 2)
		SELECT who, window_start, max(n) FROM tumble(counts, window_start, INTERVAL '30 seconds') GROUP BY 1, 2`),

	"lag":           `@step("window", from=bids, key=[lot], by=[at, "-price"], a="lag(who)", b="lag(price * 2, 3, 0)", ttl=20s) @window(time=at, lateness=5s) COPIES`,
	"temporal join": `@step("join", from=bids, with=asks, on=lot, asof="at >= asks_at", ttl=20s) @window(time=at, lateness=5s) COPIES`,
	// In a batch, these queries use the blocking window step and the hash join.
	"SQL lag":            streamQuery(`SELECT *, lag(lot, 2) OVER (PARTITION BY who ORDER BY at, price), at - lag(at) OVER (PARTITION BY lot ORDER BY at, price) AS gap FROM bids`),
	"SQL lag of windows": streamQuery(`SELECT window_start, count(*) - lag(count(*)) OVER (ORDER BY window_start) AS more FROM tumble(bids, at, INTERVAL '5 seconds') GROUP BY 1`),
	"SQL ASOF with ties": streamQuery(`WITH b AS (SELECT lot, who, date_trunc('second', at) AS t FROM bids),
		a AS (SELECT lot, who, price, date_trunc('second', at) AS t FROM asks) SELECT b.*, a.price FROM b ASOF LEFT JOIN a USING (who, t)`),
	"SQL strict ASOF":     streamQuery(`SELECT b.*, a.price AS before FROM bids b ASOF LEFT JOIN bids a ON a.lot = b.lot AND a.at < b.at`),
	"SQL ASOF and window": streamQuery(`SELECT window_end, b.who, sum(a.price) FROM tumble(bids, at, INTERVAL '20 seconds') b ASOF JOIN asks a ON b.at >= a.at GROUP BY 1, 2`),
}

func streamQuery(text string) string {
	return `@step("sql", name=query) @window(lateness=5s) COPIES` + "\n\"\"\"\n" + text + "\n\"\"\""
}

const (
	fileCount   = 12
	rowsPerFile = 400
)

// auctionFiles returns files whose rows are up to four seconds out of order. Some rows have a null lot, and every file
// except the first ends with an invalid line.
func auctionFiles(random *rand.Rand) (files []string) {
	for file := range fileCount {
		var text strings.Builder
		for row := range rowsPerFile {
			lot, second := fmt.Sprint(random.IntN(150)), float64(file*rowsPerFile+row)/16+float64(random.IntN(4000))/1000
			if row%100 == 0 {
				lot = "null"
			}
			fmt.Fprintf(&text, `{"lot":%s,"who":"p%d","price":%d,"share":%.3f,"at":%q}`+"\n", lot, random.IntN(60), random.IntN(1000), random.Float64(), timestampAt(second))
		}
		if file > 0 {
			text.WriteString("no row\n")
		}
		files = append(files, text.String())
	}
	return files
}

func parallel(copies int) string {
	return []string{"", "@parallel(2, max=5)", "@parallel(3)"}[copies-1]
}

// A streaming run that is killed, stopped and rescaled at random produces the same rows as the batch run.
func TestEqualsTheBoundedRun(t *testing.T) {
	for name, steps := range equalPipelines {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(uint64(len(name)), 7))
			files := map[string][]string{"bids": auctionFiles(random)}
			if strings.Contains(steps, "asks") {
				files["asks"] = auctionFiles(random)
			}
			dsl := func(follow bool, copies int) string {
				text := ""
				for _, source := range []string{"bids", "asks"}[:len(files)] {
					text += fmt.Sprintf("@source(\"file://%s/\", follow=%t, on_error=dlq)\n\n", source, follow)
				}
				text += strings.ReplaceAll(steps, "COPIES", parallel(copies))
				return withFastCheckpoints(text + "\n\n@sink(\"file://out.jsonl\")\n\n@dlq(\"file://rejected.jsonl\")\n")
			}
			bounded, followed := newPipelineDir(t), newPipelineDir(t)
			put := func(s pipelineDir, file int) {
				s.put("lots.csv", "lot,title\n1,one\n2,two\n77,many\n77,more\n")
				for source, texts := range files {
					s.put(fmt.Sprintf("%s/%02d.jsonl", source, file), texts[file])
				}
			}
			put(bounded, 0)
			batchPlan, plans := bounded.plan(dsl(false, 1)), [3]*plan.Plan{}
			for i := range plans {
				plans[i] = bounded.plan(dsl(true, i+1))
			}
			for file := 1; file < fileCount; file++ {
				put(bounded, file)
			}
			_, err := local.Run(t.Context(), batchPlan, bounded.dir, nil, stock.Program(), local.Options{})
			bounded.must(err)

			put(followed, 0)
			for file := 1; file < fileCount; file++ {
				r := followed.start(plans[random.IntN(3)], local.Options{Memory: []int64{0, 64 << 10}[random.IntN(2)]})
				put(followed, file)
				if random.IntN(3) > 0 {
					r.waitUntil("some of the rows", func(c *checkpoint.Stream) bool { return c.Counts["bids"].Out >= int64(file*rowsPerFile) })
				}
				if random.IntN(3) > 0 {
					r.crash()
				} else {
					r.end()
				}
			}
			r := followed.start(plans[random.IntN(3)], drainOptions)
			for source := range files {
				r.await(source, fileCount*rowsPerFile)
			}
			r.end()
			want := bounded.lines("out.jsonl")
			followed.wantLines("out.jsonl", want...)
			if len(want) < 20 {
				t.Errorf("the batch run produced only %d rows", len(want))
			}
			if got, want := followed.lines("rejected.jsonl"), bounded.lines("rejected.jsonl"); len(got) != len(want) {
				t.Errorf("%d dead letters, want %d: %.3q", len(got), len(want), got)
			}
		})
	}
}
