package streamtest

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/tools/testenv"
)

// countingDSL returns blocks that count rows in ten-second windows. windowArgs holds additional arguments for
// @window.
func countingDSL(windowArgs string) string {
	return `@step("aggregate", key=[key], n="count()", name=counts) @window(tumbling=10s, time=at` + windowArgs + `)

@sink("file://out.jsonl")`
}

func countRow(key string, start float64, n int) string {
	return fmt.Sprintf(`{"key":%q,"window_start":%q,"window_end":%q,"n":%d}`, key, timestampAt(start), timestampAt(start+10), n)
}

// longerThanIdle is a number of broker polls that takes longer than the idle timeout.
const longerThanIdle = 200

func (s pipelineDir) wantRejected(kind string, n int) {
	s.Helper()
	if got := s.lines("rejected.jsonl"); len(got) != n || strings.Count(strings.Join(got, "\n"), `"kind":"`+kind+`"`) != n {
		s.Errorf("want %d dead letters of kind %s:\n%s", n, kind, strings.Join(got, "\n"))
	}
}

func TestEmptySplitDoesNotDelayWindows(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.send("in/empty")
	b.send("in/busy", events("a", 1, 2, 11))
	r := s.start(b.plan(s, countingDSL(""), "in"), b.options())
	r.await("counts", 1)
	r.end()
	s.wantLines("out.jsonl", countRow("a", 0, 2))
}

// A split is idle only if the connector reports that the split has no more data. A slow split keeps its windows
// open, even after a restart.
func TestSlowSplitIsNotIdle(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.silent["slow"] = true
	b.send("in/slow", events("a", 3), events("a", 30))
	b.send("in/fast", events("a", 1, 25))
	p := b.plan(s, countingDSL(""), "in")
	for range 2 {
		r := s.start(p, b.options())
		r.await("in", 2)
		b.awaitIncrease(&b.polls, longerThanIdle)
		r.end()
		s.wantLines("out.jsonl")
	}
	b.do(func() { clear(b.silent) })
	r := s.start(p, b.options())
	r.await("counts", 1)
	r.end()
	if got := s.lines("out.jsonl"); got[0] != countRow("a", 0, 2) {
		t.Errorf("first window = %s, want key a with 2 rows at second 0", got[0])
	}
	s.wantRejected("late", 0)
}

func TestWatermarkIsRestored(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.send("in/0", events("a", 1, 25))
	p := b.plan(s, countingDSL(""), "in")
	r := s.start(p, b.options())
	r.await("counts", 1)
	r.crash()
	b.send("in/0", events("a", 2, 31))
	r = s.start(p, b.options())
	r.await("counts", 2)
	r.end()
	s.wantLines("out.jsonl", countRow("a", 0, 1), countRow("a", 20, 1))
	s.wantRejected("late", 1)
}

func TestFutureRowMakesNoRowLate(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.send("in/0", events("a", 1, time.Since(origin).Seconds()+7200, 2, 11))
	r := s.start(b.plan(s, countingDSL(""), "in"), b.options())
	r.await("counts", 1)
	r.end()
	s.wantLines("out.jsonl", countRow("a", 0, 2))
	s.wantRejected("step", 1)
}

func TestLateRowsGoToTheirPort(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.send("in/0", events("a", 1, 14, 2, 15, 3))
	r := s.start(b.plan(s, countingDSL(", lateness=5s")+"\n\n"+`@sink("file://late.jsonl", from="counts.late")`, "in"), b.options())
	r.await("counts", 1)
	r.end()
	s.wantLines("out.jsonl", countRow("a", 0, 2))
	s.wantLines("late.jsonl", strings.TrimSpace(events("a", 3)))
}

func TestTimePassesWhenAllSplitsAreIdle(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.send("in/0", events("a", 9.5))
	r := s.start(b.plan(s, countingDSL(", idle=1s"), "in"), b.options())
	r.await("counts", 1)
	r.end()
	s.wantLines("out.jsonl", countRow("a", 0, 1))
}

// A split is never paused to wait for another split, so being hours ahead blocks nothing. Its open windows are kept
// in the state.
func TestSplitFarAhead(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	for i := range 50 {
		b.send("in/ahead", events("b", float64(36000+100*i)))
		b.send("in/behind", events("a", float64(10*i)))
	}
	r := s.start(b.plan(s, countingDSL(""), "in"), b.options())
	r.await("in", 100)
	r.await("counts", 49)
	r.end()
	s.wantRejected("late", 0)
}

func TestLeftJoinWaitsForBothSides(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.silent["payments"] = true
	b.send("orders/orders", events("paid", 1), events("unpaid", 2), events("later", 500))
	b.send("payments/payments", events("paid", 8), events("other", 500))
	r := s.start(b.plan(s, `@step("join", from=orders, with=payments, on=key, kind=left, within=[0s, 10s]) @window(time=at)

@sink("file://out.jsonl")`, "orders", "payments"), b.options())
	r.await("orders", 3)
	b.awaitIncrease(&b.polls, 2*longerThanIdle)
	s.wantLines("out.jsonl")
	b.do(func() { clear(b.silent) })
	r.await("join", 2)
	r.end()
	s.wantLines("out.jsonl", fmt.Sprintf(`{"key":"paid","at":%q,"payments_at":%q}`, timestampAt(1), timestampAt(8)), fmt.Sprintf(`{"key":"unpaid","at":%q,"payments_at":null}`, timestampAt(2)))
}

// The stream waits until the table's change feed has caught up.
func TestJoinWithTheLatestRow(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.silent["prices"] = true
	b.send("orders/orders", events("tea", 9))
	b.send("prices/prices", events("tea", 1), events("tea", 2))
	p := b.plan(s, `@step("join", from=orders, with=prices, on=key, latest=true)

@sink("file://out.jsonl")`, "orders", "prices")
	r := s.start(p, b.options())
	r.await("orders", 1)
	r.crash()
	b.do(func() { clear(b.silent) })
	r = s.start(p, b.options())
	r.await("join", 1)
	r.end()
	s.wantLines("out.jsonl", fmt.Sprintf(`{"key":"tea","at":%q,"prices_at":%q}`, timestampAt(9), timestampAt(2)))
}

func TestJoinReadsItsTableAgain(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	s.put("names.csv", "key,name\na,old\n")
	b.send("in/0", events("a", 1))
	r := s.start(b.plan(s, `@source("file://names.csv")

@step("join", from=in, with=names, on=key, refresh=1s)

@step("select", fields=[name])

@sink("file://out.csv")`, "in"), b.options())
	sent := 1
	until := func(name string) {
		for r.await("join", sent); !strings.Contains(strings.Join(s.lines("out.csv"), " "), name); r.await("join", sent) {
			b.send("in/0", events("a", 1))
			sent++
		}
	}
	until("old")
	s.put("names.csv", "key,name\na,new\n")
	until("new")
	s.put("names.csv", "other\n\"broken\n")
	b.awaitIncrease(&b.polls, 2*longerThanIdle)
	b.send("in/0", events("a", 1))
	r.waitUntil("a row after the failed refresh", func(c *checkpoint.Stream) bool { return c.Counts["join"].Out > int64(sent) })
	r.end()
}

func TestRowsThatWaitForTheLatestRowAreNotLate(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	p := b.plan(s, `@step("select", from=known, fields=[key], name=keys)

@step("join", from=in, with=keys, on=key, latest=true)

@step("aggregate", key=[key], n="count()", name=counts) @window(tumbling=10s, time=at)

@step("select", fields=[n], name=numbers)

@sink("file://out.jsonl")`, "in", "known")
	b.send("in/0", events("a", 1, 2, 11, 21))
	b.send("known/slow", events("a", 0))
	b.silent["slow"] = true
	r := s.start(p, b.options())
	r.await("in", 4)
	b.do(func() { b.silent["slow"] = false })
	r.await("join", 4)
	r.end()
	s.wantLines("rejected.jsonl")
	s.wantLines("out.jsonl", `{"n":2}`, `{"n":1}`)
}

func TestRowsOfASnapshotAreNotLate(t *testing.T) {
	for name, c := range map[string]struct{ window, after string }{
		"quiet afterwards":  {},
		"a change follows":  {after: events("a", 27)},
		"one row far ahead": {window: ", jump=15s", after: events("a", 27)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, b := newPipelineDir(t), newBroker()
			b.send("in/0", snapshotPrefix+events("a", 25, 1), snapshotPrefix+events("a", 12, 2))
			if c.window != "" {
				b.send("in/0", snapshotPrefix+events("a", 3000, 26))
			}
			b.send("in/0", c.after)
			r := s.start(b.plan(s, countingDSL(c.window), "in"), b.options())
			r.await("counts", 2)
			r.end()
			s.wantLines("out.jsonl", countRow("a", 0, 2), countRow("a", 10, 1))
			s.wantRejected("late", 0)
		})
	}
}

func TestRowThatMakesOthersLateIsNamed(t *testing.T) {
	t.Parallel()
	s, b, log := newPipelineDir(t), newBroker(), make(logLines, 10)
	b.send("in/0", events("a", 1), events("a", 2, 3000), events("a", 3, 4), events("a", 5, 6))
	o := b.options()
	o.Log = slog.New(slog.NewTextHandler(log, nil))
	r := s.start(b.plan(s, countingDSL(", jump=off"), "in"), o)
	r.await("in", 7)
	r.end()
	want := fmt.Sprintf(`row="0 behind 1 at offset %d" column=at value=%s`, len(events("a", 2)), timestampAt(3000))
	var got string // The warning about rejected rows may come first, depending on how the messages were batched.
	for len(log) > 0 {
		got += <-log
	}
	if !strings.Contains(got, want) {
		t.Errorf("got the warnings %s, want %s", got, want)
	}
}

func TestOutlierMakesNoRowLateByDefault(t *testing.T) {
	const day = 24 * 60 * 60
	for name, seconds := range map[string][]float64{
		"a day ahead":        {1, day, 2, 302},
		"half an hour ahead": {1, 1800, 2, 302},
		"the first row":      {day, 1, 2, 302},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, b := newPipelineDir(t), newBroker()
			b.send("in/0", events("a", seconds...))
			r := s.start(b.plan(s, countingDSL(""), "in"), b.options())
			r.await("in", len(seconds))
			r.await("counts", 1)
			r.end()
			s.wantLines("out.jsonl", countRow("a", 0, 2))
			s.wantRejected("late", 0)
		})
	}
}

// The compiler keeps the value of such a key with min_by, which otherwise needs its rows in order.
func TestNestedKeysInParallel(t *testing.T) {
	const lists = `@step("derive", l="split(key, ',')") @parallel(2)` + "\n\n"
	for name, step := range map[string]string{
		"step": `@step("aggregate", key=[l], least="min(l)", name=counts) @window(tumbling=10s, time=at) @parallel(2)`,
		"query": `@step("sql", name=counts) @parallel(2)` + "\n\"\"\"\n" +
			"SELECT l, window_start, window_end, min(l) AS least FROM tumble(derive, at, INTERVAL '10 seconds') GROUP BY l, window_start, window_end\n\"\"\"",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, b := newPipelineDir(t), newBroker()
			b.send("in/0", events("a,b", 1, 2, 3, 12))
			r := s.start(b.plan(s, lists+step+"\n\n"+`@sink("file://out.jsonl")`, "in"), b.options())
			r.await("out", 1)
			r.end()
			s.wantLines("out.jsonl", fmt.Sprintf(`{"l":["a","b"],"window_start":%q,"window_end":%q,"least":["a","b"]}`, timestampAt(0), timestampAt(10)))
		})
	}
}

func TestJumpLimitsOneRow(t *testing.T) {
	for name, c := range map[string]struct {
		windowArgs string
		seconds    []float64
		want       []string
	}{
		"outlier":            {"", []float64{1, 2, 3000, 3, 4, 11}, []string{countRow("a", 0, 4)}},
		"first row":          {"", []float64{3000, 1, 2, 11}, []string{countRow("a", 0, 2)}},
		"two outliers apart": {"", []float64{1, 2, 3000, 3, 3001, 4, 11}, []string{countRow("a", 0, 4)}},
		"sparse":             {"", []float64{1, 1000, 2000, 3000}, []string{countRow("a", 0, 1), countRow("a", 1000, 1)}},
		"sparse and idle":    {", idle=1s", []float64{1, 1009.5}, []string{countRow("a", 0, 1), countRow("a", 1000, 1)}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, b := newPipelineDir(t), newBroker()
			p := b.plan(s, countingDSL(", jump=20s"+c.windowArgs), "in")
			for i, second := range c.seconds { // An outlier is remembered across runs.
				b.send("in/0", events("a", second))
				r := s.start(p, b.options())
				r.await("in", i+1)
				if i+1 == len(c.seconds) {
					r.await("counts", len(c.want))
				}
				r.end()
			}
			s.wantLines("out.jsonl", c.want...)
			s.wantRejected("late", 0)
		})
	}
}

// The first join holds the row while both sources are idle. The second join must not move on without it.
func TestIdleJoinHoldsBackTheNextJoin(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.send("in/0", events("a", 1))
	b.send("other/0", events("b", 8))
	r := s.start(b.plan(s, `@step("join", name=first, from=in, with=other, on=key, kind=anti, within=[0s, 10s]) @window(time=at)

@step("join", name=second, with=other, on=key, kind=anti, within=[0s, 1s]) @window(time=at)

@sink("file://out.jsonl")`, "in", "other"), b.options())
	r.await("in", 1)
	r.await("other", 1)
	b.awaitIncrease(&b.polls, 2*longerThanIdle)
	b.send("in/0", events("a", 100))
	b.send("other/0", events("b", 100))
	r.await("first", 1)
	r.end()
	s.wantRejected("late", 0)
}
