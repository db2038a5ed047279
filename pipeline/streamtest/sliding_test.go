package streamtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// A row is counted only in windows that are still open for its own split, even if another split keeps all windows
// open.
func TestLateRowCountsInItsOpenSlidingWindows(t *testing.T) {
	for _, held := range []bool{false, true} {
		t.Run(fmt.Sprint("held=", held), func(t *testing.T) {
			t.Parallel()
			s, b := newPipelineDir(t), newBroker()
			const window = ` @window(sliding=40s, every=10s, time=at, jump=off)`
			p := b.plan(s, `@step("aggregate", key=[key], n="count()", name=counts) @parallel(2)`+window+`

@sink("file://counts.jsonl", name=out)

@step("top", from=in, key=[key], n=1, by=[at], on_error=skip)`+window+`

@sink("file://first.jsonl")`, "in")
			b.silent["slow"] = true
			if held {
				b.send("in/slow")
			}
			type group struct {
				key string
				end int
			}
			random, groups, watermark, late := rand.New(rand.NewPCG(1, 2)), map[group][]int{}, 0, 0
			const runs, rows = 4, 100
			for run := range runs {
				for i := range rows {
					key, second := fmt.Sprint("k", random.IntN(1+random.IntN(20))), run*rows+i+random.IntN(60)
					b.send("in/0", events(key, float64(second)))
					for end := max(second, watermark)/10*10 + 10; end <= second+40; end += 10 {
						groups[group{key, end}] = append(groups[group{key, end}], second)
					}
					watermark = max(watermark, second)
					if second/10 < watermark/10 {
						late++
					}
				}
				o := b.options()
				o.Stream.Drain = true
				r := s.start(p, o)
				r.await("in", (run+1)*rows)
				if run < runs-1 {
					r.crash()
				} else {
					r.end()
				}
			}
			var counts, first []string
			for g, seconds := range groups {
				bounds := fmt.Sprintf(`"window_start":%q,"window_end":%q`, timestampAt(float64(g.end-40)), timestampAt(float64(g.end)))
				counts = append(counts, fmt.Sprintf(`{"key":%q,%s,"n":%d}`, g.key, bounds, len(seconds)))
				first = append(first, fmt.Sprintf(`{"key":%q,"at":%q,%s}`, g.key, timestampAt(float64(slices.Min(seconds))), bounds))
			}
			s.wantLines("counts.jsonl", counts...)
			s.wantLines("first.jsonl", first...)
			s.wantRejected("late", late)
		})
	}
}
