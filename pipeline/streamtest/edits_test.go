package streamtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/local"
)

func TestStateServesOnlyItsComputation(t *testing.T) {
	t.Parallel()
	const original = `@source("file://in/", follow=true, on_error=fail)

@step("filter", where="v > 0")

@step("derive", group="upper(key)", cents="v * 100", note="1", on_error=fail)

@step("aggregate", key=[group], total="sum(cents)", name=counts, on_error=fail) @window(tumbling=10s, time=at)

@sink("file://out.jsonl")`
	for _, c := range []struct{ old, edited, refusal string }{
		{"v > 0", "v > 1", ""},
		{`note="1"`, `note="2"`, ""},
		{"v * 100", "v*100", ""},
		{`where="v > 0")`, `where="v > 0")` + "\n\n" + `@step("derive", v="v")`, ""},
		{"upper(key)", "lower(key)", "the values of group have another definition"},
		{"v * 100", "v * 10", "the values of cents have another definition"},
		{`where="v > 0")`, `where="v > 0")` + "\n\n" + `@step("derive", v="v + 1", on_error=fail)`, "the values of cents have another definition"},
		{`total="sum(cents)"`, `total="sum(cents)", n="count()"`, "column counts.n is new"},
	} {
		t.Run(c.edited, func(t *testing.T) {
			s := newPipelineDir(t)
			put := func(file int) {
				s.put(fmt.Sprintf("in/%d.jsonl", file), strings.Replace(events("a", float64(file)), "}", `,"v":7}`, 1))
			}
			put(1)
			r := s.start(s.plan(withFastCheckpoints(original)), local.Options{})
			r.await("in", 1)
			r.end()
			put(2)
			edited := s.plan(withFastCheckpoints(strings.Replace(original, c.old, c.edited, 1)))
			r = s.start(edited, local.Options{Stream: local.StreamOptions{Drain: true}})
			if c.refusal != "" {
				r.wantFailure(c.refusal)
				return
			}
			r.await("in", 2)
			r.end()
			if got := s.lines("out.jsonl"); len(got) != 1 || !strings.Contains(got[0], `"total":1400`) {
				t.Errorf("got %q, want one total of both rows", got)
			}
		})
	}
}
