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
		section, steps string
		want           int
	}{
		"count_distinct": {steps: total("count_distinct(key)"), want: 1},
		"count":          {steps: total("count(key)"), want: 2},
		"renamed":        {steps: `@step("rename", user="key")` + "\n\n" + total("count_distinct(user)"), want: 1},
		"SQL nulls":      {steps: `@step("filter", where="key != 'b'")` + "\n\n" + total("count()"), want: 2},
		// A null would make the filter reject the row, so the column gets an empty string instead.
		"also compared": {section: "@nulls(reject)\n", steps: `@step("filter", where="key != 'b'")` + "\n\n" + total("count(key)"), want: 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newPipelineDir(t)
			s.put("in/1.jsonl", events("a", 1, 2))
			p := s.plan(c.section + withFastCheckpoints(`@source("file://in/", follow=true)`+"\n\n"+c.steps+"\n\n"+`@sink("file://out.jsonl")`+"\n\n"+`@dlq("file://rejected.jsonl")`))
			s.put("in/2.jsonl", fmt.Sprintf(`{"key":null,"at":%q}`+"\n", timestampAt(3))+events("a", 11))
			r := s.start(p, local.Options{})
			r.await("counts", 1)
			r.end()
			s.wantLines("out.jsonl", fmt.Sprintf(`{"window_start":%q,"window_end":%q,"n":%d}`, timestampAt(0), timestampAt(10), c.want))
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
