package streamtest

import (
	"fmt"
	"testing"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/tools/testenv"
)

// withRule returns blocks that write the keys of source "in" and check them with a quality rule. The rule sees the key
// "none" as null.
func withRule(rule string) string {
	return `@step("derive", from=in, id="key == 'none' ? nil : key", name=ids) ` + rule + `

@step("select", fields=[key])

@sink("file://out.csv")`
}

func TestDuplicatesAcrossRestarts(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	const rule = `@quality("duplicateValues", column=id, mustBeLessThan=2)`
	b.send("in/0", events("a", 1, 2), events("b", 3), events("none", 4, 5, 6))
	r := s.start(b.plan(s, withRule(rule), "in"), b.options())
	r.await("in", 6)
	r.crash()
	b.send("in/0", events("b", 7))
	for range 2 { // A replayed row does not count as a duplicate of itself.
		s.start(b.plan(s, withRule(rule+" @parallel(2)"), "in"), b.options()).wantFailure("measured 2 rows")
	}
	s.wantLines("out.csv", "key", "a", "a", "b", "none", "none", "none")
}

func TestDuplicatesAreForgottenAfterThePeriod(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	p := b.plan(s, withRule(`@quality("duplicateValues", column=id)`), "in")
	p.Find("ids-id-duplicates").Step.Timed.TTL = 10 * pollInterval
	r := s.start(p, b.options())
	for i := range 2 {
		b.awaitIncrease(&b.polls, 12)
		b.send("in/0", events("a", 1))
		r.await("in", i+1)
	}
	r.end()
	s.wantLines("out.csv", "key", "a", "a")
}

const namesSourceDSL = `@source("file://names.csv")` + "\n\n"

func TestReferenceToATable(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	s.put("names.csv", "name\na\n")
	b.send("in/0", events("a", 1), events("none", 2))
	r := s.start(b.plan(s, namesSourceDSL+withRule(`@quality("reference", with=names, on="id=name") @parallel(2)`), "in"), b.options())
	r.await("in", 2)
	b.send("in/0", events("b", 3))
	r.wantFailure("measured 1 row")

	s.put("names.csv", "name\na\nb\n")
	r = s.start(b.plan(s, namesSourceDSL+withRule(`@quality("reference", with=names, on="id=name", refresh=1s)`), "in"), b.options())
	r.await("in", 3)
	s.put("names.csv", "name\nc\nd\ne\n")
	r.waitUntil("the table of three", func(c *checkpoint.Stream) bool { return c.Counts["names"].Out%2 == 0 })
	b.send("in/0", events("c", 4))
	r.await("in", 4)
	b.send("in/0", events("a", 5, 6))
	r.wantFailure("measured 2 rows")
	s.wantLines("out.csv", "key", "a", "none", "b", "c")
}

func TestReferenceToAStream(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	p := b.plan(s, withRule(`@quality("reference", with=known, on="id=key", within=1s)`), "in", "known")
	b.silent["slow"] = true
	b.send("known/slow", events("a", 0))
	b.send("in/0", events("a", 1), events("b", 2, 3), events("none", 4))
	r := s.start(p, b.options())
	r.await("in", 4)
	b.awaitIncrease(&b.polls, 3*longerThanIdle)
	r.crash()
	b.do(func() { clear(b.silent) })
	s.start(p, b.options()).wantFailure("measured 2 rows")
}

// The rules are evaluated separately on each version of a table.
func TestRulesOnTheTableOfAJoin(t *testing.T) {
	for rule, c := range map[string]struct{ rows, want string }{
		`"duplicateValues", column=key, mustBeLessThan=2`: {"a,1\na,2\na,3\na,4\n", "measured 3 rows"},
		`"range", column=n, max=2, mustBeLessThan=2`:      {"a,3\nb,4\n", "measured 2 rows"},
		`"rowCount", mustBe=3`:                            {"", "measured 0 rows"},
		`"rowCountChange", mustBe=0`:                      {"a,1\n", "measured -66.6667 %"},
	} {
		t.Run(rule, func(t *testing.T) {
			t.Parallel()
			s, b := newPipelineDir(t), newBroker()
			const table = "key,n\na,1\nb,2\nb,3\n"
			s.put("names.csv", table)
			p := b.plan(s, fmt.Sprintf(`@source("file://names.csv", types=["n=int64"], max_rejected=1) @quality(%s)

@step("join", from=in, with=names, on=key, refresh=1s)

@sink("file://out.jsonl")`, rule), "in")
			p.Find("join").Step.Refresh = time.Millisecond
			s.put("names.csv", table+"c,no number\n")
			r := s.start(p, b.options())
			r.await("names", 9)
			s.put("names.csv", "key,n\n"+c.rows)
			r.wantFailure(c.want)
			b.send("in/0", events("a", 1))
			s.start(p, b.options()).wantFailure(c.want)
			s.wantLines("out.jsonl")
		})
	}
}

func TestRuleNoticesASilentSource(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	p := b.plan(s, withRule(`@quality("rowCount", mustBeGreaterThan=0)`), "in")
	p.Stream.QualityPeriod = time.Second
	b.send("in/0", events("a", 1))
	s.start(p, b.options()).wantFailure("measured 0 rows")
}
