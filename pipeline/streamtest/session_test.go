package streamtest

import (
	"fmt"
	"strings"
	"testing"
)

const sessionsDSL = `@step("aggregate", key=[key], n="count()", name=counts) @window(session=10s, time=at, jump=off)

@sink("file://out.jsonl")`

func sessionRow(key string, start, end float64, n int) string {
	return fmt.Sprintf(`{"key":%q,"window_start":%q,"window_end":%q,"n":%d}`, key, timestampAt(start), timestampAt(end), n)
}

// The result is the same whether the rows arrive together, one at a time, or each in a separate run.
func TestRowsBehindTheWatermarkCountInOpenSessions(t *testing.T) {
	for name, c := range map[string]struct {
		rows string
		late int
		want []string
	}{
		"inside":            {events("a", 92, 100, 95), 0, []string{sessionRow("a", 92, 110, 3)}},
		"far inside":        {events("a", 0, 8, 16, 24, 1), 0, []string{sessionRow("a", 0, 34, 5)}},
		"before the start":  {events("a", 100, 95), 0, []string{sessionRow("a", 95, 110, 2)}},
		"after the last":    {events("a", 0) + events("b", 9) + events("a", 5, 14), 0, []string{sessionRow("a", 0, 24, 3), sessionRow("b", 9, 19, 1)}},
		"a new session":     {events("b", 100) + events("a", 90, 95), 1, []string{sessionRow("a", 95, 105, 1), sessionRow("b", 100, 110, 1)}},
		"in a closed one":   {events("a", 0) + events("b", 12) + events("a", 9), 1, []string{sessionRow("a", 0, 10, 1), sessionRow("b", 12, 22, 1)}},
		"closed and open":   {events("a", 0, 12, 9, 10), 1, []string{sessionRow("a", 0, 10, 1), sessionRow("a", 10, 22, 2)}},
		"trace has expired": {events("a", 0, 12, 21, 9), 1, []string{sessionRow("a", 0, 10, 1), sessionRow("a", 12, 31, 2)}},
	} {
		for _, delivery := range []string{"together", "one by one", "restarted"} {
			t.Run(name+" "+delivery, func(t *testing.T) {
				t.Parallel()
				s, b := newPipelineDir(t), newBroker()
				chunks, sent := []string{c.rows}, 0
				if delivery != "together" {
					chunks = strings.SplitAfter(strings.TrimSpace(c.rows), "\n")
					chunks[len(chunks)-1] += "\n"
				}
				b.send("in/0", chunks[0])
				p, o := b.plan(s, sessionsDSL, "in"), b.options()
				r := s.start(p, o)
				for i, chunk := range chunks {
					if i > 0 {
						b.send("in/0", chunk)
					}
					sent += strings.Count(chunk, "\n")
					r.await("in", sent)
					if delivery == "restarted" {
						r.end()
						r = s.start(p, o)
					}
				}
				b.send("in/0", events("z", 1000))
				r.await("counts", len(c.want))
				r.end()
				s.wantLines("out.jsonl", c.want...)
				s.wantRejected("late", c.late)
			})
		}
	}
}

func TestDrainedSessionIsNotReopened(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.send("in/0", events("a", 0))
	p, o := b.plan(s, sessionsDSL, "in"), b.options()
	o.Stream.Drain = true
	r := s.start(p, o)
	r.await("in", 1)
	r.end()
	b.send("in/0", events("a", 5, 14, 11))
	r = s.start(p, o)
	r.await("in", 4)
	r.end()
	s.wantLines("out.jsonl", sessionRow("a", 0, 10, 1), sessionRow("a", 11, 24, 2))
	s.wantRejected("late", 1)
}
