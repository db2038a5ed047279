package streamtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/local"
)

func TestFirstNullAfterSample(t *testing.T) {
	t.Parallel()
	total := func(call string) string {
		return fmt.Sprintf(`@step("aggregate", key=[], n=%q, name=counts) @window(tumbling=10s, time=at)`, call)
	}
	for name, c := range map[string]struct {
		steps string
		want  int
	}{
		"count_distinct": {steps: total("count_distinct(key)"), want: 1},
		"count":          {steps: total("count(key)"), want: 2},
		"renamed":        {steps: `@step("rename", user="key")` + "\n\n" + total("count_distinct(user)"), want: 1},
		"SQL nulls":      {steps: `@step("filter", where="key != 'b'")` + "\n\n" + total("count()"), want: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newPipelineDir(t)
			s.put("in/1.jsonl", events("a", 1, 2))
			p := s.plan(withFastCheckpoints(`@source("file://in/", follow=true)` + "\n\n" + c.steps + "\n\n" + `@sink("file://out.jsonl")` + "\n\n" + `@dlq("file://rejected.jsonl")`))
			s.put("in/2.jsonl", fmt.Sprintf(`{"key":null,"at":%q}`+"\n", timestampAt(3))+events("a", 11))
			r := s.start(p, local.Options{})
			r.await("counts", 1)
			r.end()
			s.wantLines("out.jsonl", fmt.Sprintf(`{"window_start":%q,"window_end":%q,"n":%d}`, timestampAt(0), timestampAt(10), c.want))
		})
	}
}

func TestStreamStopsAtARowThatContradictsItsSample(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ section, late, failure, types, want string }{
		"a fraction": {"", `{"key":"b","n":2.5}`, "does not fit the type that was inferred", "n=float64", `{"key":"b","n":2.5}`},
		"a new key":  {"", `{"key":"b","n":2,"refund":5}`, `column "refund"`, "refund=int64", `{"key":"b","n":2,"refund":5}`},
		"a null":     {"@nulls(reject)\n", `{"key":null,"n":2}`, "is missing a value", "n=int64", `{"key":null,"n":2}`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newPipelineDir(t)
			pipeline := func(keys string) string {
				return c.section + withFastCheckpoints(`@source("file://in/", name=in, follow=true`+keys+")\n\n"+`@sink("file://out.jsonl", name=out)`+"\n\n"+`@dlq("file://rejected.jsonl")`)
			}
			const first = `{"key":"a","n":1}`
			s.put("in/1.jsonl", first+"\n")
			r := s.start(s.plan(pipeline("")), local.Options{})
			r.await("out", 1)
			s.put("in/2.jsonl", c.late+"\n")
			r.wantFailure(c.failure)

			r = s.start(s.plan(pipeline(fmt.Sprintf(", types=[%q]", c.types))), local.Options{})
			r.await("out", 2)
			r.end()
			s.wantLines("out.jsonl", first, c.want)
		})
	}
}

func TestWindowByWindowEndIsRefused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		follow        bool
		first, second string
		isRefused     bool
	}{
		"tumbling":     {true, "tumbling=10s", "tumbling=1m, time=ended", true},
		"sliding":      {true, "tumbling=10s", "sliding=2m, every=1m, time=ended", true},
		"bounded":      {false, "tumbling=10s", "tumbling=1m, time=ended", true},
		"window_start": {true, "tumbling=10s", "tumbling=1m, time=began", false},
		"sessions":     {true, "session=10s", "tumbling=1m, time=ended", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newPipelineDir(t)
			s.put("in/1.jsonl", events("a", 1))
			r, err := compile.Source(t.Context(), s.dir, "pipeline.dsl", fmt.Appendf(nil, `Scenario: test
@source("file://in/", follow=%t)

@step("aggregate", key=[key], n="count()", name=first) @window(%s, time=at)

@step("rename", began="window_start", ended="window_end")

@step("aggregate", key=[key], total="sum(n)", name=second) @window(%s)

@sink("file://out.jsonl")

@dlq("file://rejected.jsonl")`, c.follow, c.first, c.second))
			s.must(err)
			if text := r.Diags.Render(); r.Diags.HasErrors() != c.isRefused || strings.Contains(text, "counted in the next period") != c.isRefused {
				t.Errorf("want error = %t, got diagnostics:\n%s", c.isRefused, text)
			}
		})
	}
}
