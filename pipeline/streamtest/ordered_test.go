package streamtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/local"
)

// csvPipeline returns a pipeline that follows directories, and writes the output of steps to out.csv.
func csvPipeline(steps string, sources ...string) string {
	for _, source := range sources {
		steps = fmt.Sprintf("@source(\"file://%s/\", follow=true)\n\n%s", source, steps)
	}
	return withFastCheckpoints(strings.ReplaceAll(steps, "COPIES", "") + "\n\n@sink(\"file://out.csv\")\n\n@dlq(\"file://rejected.jsonl\")\n")
}

// numbered is like events, but each row also has its second in the column n.
func numbered(key string, seconds ...int) (lines string) {
	for _, n := range seconds {
		lines += fmt.Sprintf(`{"key":%q,"n":%d,"at":%q}`+"\n", key, n, timestampAt(float64(n)))
	}
	return lines
}

func (s pipelineDir) wantDeadLetters(n int) {
	s.Helper()
	if got := s.lines("rejected.jsonl"); len(got) != n {
		s.Errorf("got dead letters %q, want %d", got, n)
	}
}

func TestLagFollowsEventTime(t *testing.T) {
	s := newPipelineDir(t)
	s.put("in/1.jsonl", numbered("a", 3, 1, 2, 20, 4)+`{"key":"a","n":0,"at":null}`+"\n")
	p := s.plan(csvPipeline(`@step("window", key=[key], by=[at], before="lag(n)", ttl=1m) @window(time=at, lateness=5s)

		@step("select", fields=[n, before])`, "in"))
	r := s.start(p, drainOptions)
	r.await("window", 3)
	s.wantLines("out.csv", "n,before", "1,", "2,1", "3,2")
	r.end()
	// The history outlasts the drain. It is due to expire in the same round in which second 79 needs it.
	s.put("in/2.jsonl", numbered("a", 19, 79, 139)+numbered("b", 500))
	r = s.start(p, drainOptions)
	r.await("in", 10)
	r.end()
	s.wantLines("out.csv", "n,before", "1,", "2,1", "3,2", "20,3", "79,20", "139,", "500,")
	s.wantDeadLetters(3)
	if found, _ := s.forget("a", "key"); found.Dropped != 0 {
		t.Errorf("the expired key still has %d records", found.Dropped)
	}
}

func TestTemporalJoinWaitsForVersions(t *testing.T) {
	s := newPipelineDir(t)
	s.put("orders/1.jsonl", numbered("a", 5, 10, 25, 100))
	s.put("prices/1.jsonl", numbered("a", 10))
	p := s.plan(csvPipeline(`@step("join", from=orders, with=prices, on=key, asof="at >= prices_at", kind=left) @window(time=at, idle=1h, jump=off)

		@step("select", fields=[n, prices_n])`, "orders", "prices"))
	r := s.start(p, drainOptions)
	r.await("join", 1)
	s.put("prices/2.jsonl", numbered("a", 20, 30)+numbered("b", 50))
	r.await("join", 3)
	s.put("prices/3.jsonl", numbered("a", 40, 15)) // Both are late, and only the first is newer than the current version.
	r.await("prices", 6)
	r.end()
	s.wantLines("out.csv", "n,prices_n", "5,", "10,10", "25,20", "100,40")
	s.wantDeadLetters(2)
	if found, _ := s.forget("a", "key"); found.Dropped != 1 {
		t.Errorf("the key has %d records, want only its current version", found.Dropped)
	}
}

// An idle source does not let another stream overtake the row that lag still holds.
func TestWaitingRowsDoNotBecomeLate(t *testing.T) {
	s, b := newPipelineDir(t), newBroker()
	b.send("orders/0", events("a", 10))
	b.send("prices/0", events("a", 5, 100))
	o := b.options()
	o.Stream.Drain, o.Stream.TimeScale = true, 0.001
	r := s.start(b.plan(s, `@step("window", from=orders, by=[at], before="lag(at)") @window(time=at)

		@step("join", with=prices, on=key, asof="at >= prices_at") @window(time=at)

		@step("select", fields=[prices_at])

		@sink("file://out.csv")`, "orders", "prices"), o)
	r.await("orders", 1)
	r.await("prices", 2)
	b.awaitIncrease(&b.polls, 60)
	r.end()
	s.wantLines("out.csv", "prices_at", timestampAt(5))
}

// All orders wait for the prices, in far more state than fits in memory.
func TestWaitingRowsSpill(t *testing.T) {
	const rows = 30_000
	var orders strings.Builder
	want := []string{"n,before,price"}
	for n := range rows {
		orders.WriteString(numbered(strings.Repeat("k", 100), n))
		want = append(want, fmt.Sprintf("%d,%d,%d", n, n-1, n/20_000*20_000))
	}
	s := newPipelineDir(t)
	s.put("orders/1.jsonl", orders.String())
	s.put("prices/1.jsonl", numbered(strings.Repeat("k", 100), 0, 20_000))
	query := streamQuery(`SELECT o.n, lag(o.n, 1, -1) OVER (PARTITION BY key ORDER BY o.at) AS before, p.n AS price FROM orders o ASOF JOIN prices p USING (key, at)`)
	p := s.plan(csvPipeline(strings.Replace(query, "5s", "1d", 1), "orders", "prices"))
	for _, drain := range []bool{false, true} {
		r := s.start(p, local.Options{Memory: 64 << 10, Stream: local.StreamOptions{Drain: drain}})
		r.await("orders", rows)
		r.await("prices", 2)
		r.end()
	}
	s.wantLines("out.csv", want...)
}

func TestCalendarWindows(t *testing.T) {
	const day = float64(24 * time.Hour / time.Second)
	for window, want := range map[string]string{
		"tumble(e, at, INTERVAL '7 days')":                   "2024-04-24T22:00:00Z,2 2024-05-01T22:00:00Z,1 2024-10-30T23:00:00Z,1",
		"tumble(e, at, INTERVAL '1 week')":                   "2024-04-28T22:00:00Z,3 2024-10-27T23:00:00Z,1",
		"tumble(e, at, INTERVAL '1' MONTH)":                  "2024-03-31T22:00:00Z,1 2024-04-30T22:00:00Z,2 2024-10-31T23:00:00Z,1",
		"hop(e, at, INTERVAL '6 months', INTERVAL '1 year')": "2023-06-30T22:00:00Z,3 2023-12-31T23:00:00Z,4 2024-06-30T22:00:00Z,1",
	} {
		s := newPipelineDir(t)
		s.put("e/1.jsonl", events("a", -7201, -7200))
		p := s.plan(csvPipeline(strings.Replace(streamQuery("SELECT window_start, count(*) AS n FROM "+window+" GROUP BY 1"), "5s", `5s, zone="Europe/Paris"`, 1), "e"))
		r := s.start(p, local.Options{})
		r.await("e", 2)
		r.end()
		s.put("e/2.jsonl", events("a", 2*day, 184*day))
		r = s.start(p, drainOptions)
		r.await("e", 4)
		r.end()
		s.wantLines("out.csv", append(strings.Fields(want), "window_start,n")...)
	}
}

func TestWeeksDoNotReuseTheStateOfSevenDays(t *testing.T) {
	s := newPipelineDir(t)
	s.put("e/1.jsonl", events("a", 1))
	planOf := func(length string) *plan.Plan {
		return s.plan(csvPipeline(`@step("aggregate", key=[], n="count()") @window(time=at, tumbling=`+length+")", "e"))
	}
	days, weeks := planOf("7d"), planOf("1w")
	if shape := days.StateOf(days.Find("aggregate")).Shape; shape == weeks.StateOf(weeks.Find("aggregate")).Shape {
		t.Errorf("both windows have the shape %q", shape)
	}
}

func TestInvalidUsesOfEventTime(t *testing.T) {
	const count, join = `@step("aggregate", key=[], c="count()") @window(time=at, `, `@step("join", with=e, on=key, `
	s := newPipelineDir(t)
	s.put("e/1.jsonl", `{"key":"a","n":1,"at":"2024-05-01T00:00:00Z","sent":"2024-05-01T00:00:00Z"}`)
	for _, c := range [][2]string{
		{count + "tumbling=1.5mo)", "from 1mo to 120mo"},
		{count + "tumbling=11y)", "from 1y to 10y"},
		{count + "sliding=1mo, every=1d)", "months differ in length"},
		{count + "sliding=1y, every=5mo)", "12mo is not a multiple of 5mo"},
		{count + "session=1mo)", "gap of a session"},
		{count + "session=1m, early=true)", "a session has no early results"},
		{count + "tumbling=1m, early=5s)", "true or false"},
		{count + "tumbling=1m, early=true)", "mode=upsert"},
		{`@step("top", n=1, by=[n]) @window(time=at, tumbling=1m, early=true)`, "only aggregate has early results"},
		{`@step("window", by=[at], x="lead(n)") @window(time=at)`, "lead is not supported"},
		{`@step("window", by=[at], x="lag(n, n)") @window(time=at)`, "must be a constant"},
		{`@step("window", by=[at], x="lag(n, -1)") @window(time=at)`, "must be a constant"},
		{`@step("window", by=["-at"], x="lag(n)") @window(time=at)`, "ascending order"},
		{`@step("window", by=[sent], x="lag(n)") @window(time=at)`, "cannot be their event time"},
		{`@step("window", by=[at], x="lag(n)") @window(time=at, tumbling=1m)`, "this kind of @window"},
		{join + `asof="at >= e_at")`, "requires @window"},
		{join + `asof="at <= e_at") @window(time=at)`, "look back"},
		{join + `asof="at >= e_sent") @window(time=at)`, "cannot be their event time"},
		{join + `asof="at >= e_at", where="n > e_n") @window(time=at)`, "does not support where="},
		{join + `latest=true, ttl=1h)`, "ttl= requires asof="},
		{streamQuery("SELECT a.n FROM e a ASOF JOIN e b ON a.at < b.at"), "this ASOF condition"},
	} {
		if _, err := s.compile(csvPipeline(c[0], "e")); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s\ngot %v, want %q", c[0], err, c[1])
		}
	}
}
