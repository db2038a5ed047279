package checkpoint

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/quality"
)

// Recent is what quality rules and max_rejected= judge before each commit: the counts of the last period.
type Recent struct {
	Spans []Span `json:"spans,omitempty"` // the oldest first
	// Whole says that the spans cover a whole period.
	Whole bool `json:"whole,omitempty"`
	// Accepted is when somebody has accepted a broken rule. Rules only warn for one period after it.
	Accepted time.Time `json:"accepted,omitzero"`
}

// Span is a part of the period.
type Span struct {
	Start  time.Time                `json:"start"`
	Counts map[string]quality.Count `json:"counts"` // by block
}

const spansEach = 12

// Judge adds the reports of a checkpoint, and judges the rules of a plan. An error says that the checkpoint must not be committed.
func (r Recent) Judge(p *plan.Plan, now time.Time, reports []Report) (Recent, []quality.Result, error) {
	judged := slices.DeleteFunc(slices.Clone(p.Blocks), func(b plan.Block) bool { return len(b.Quality) == 0 && b.MaxRejected == "" || !b.Endless() })
	if len(judged) == 0 {
		return Recent{}, nil, nil
	}
	r = r.with(judged, p.Stream.Over, now, reports)
	counts := map[string][]quality.Count{}
	for _, b := range judged {
		counts[b.Name] = []quality.Count{{Measures: make([]int64, len(b.Quality))}}
		for _, s := range r.Spans {
			if c := s.Counts[b.Name]; len(c.Measures) == len(b.Quality) { // Otherwise an earlier version has measured it.
				counts[b.Name] = append(counts[b.Name], c)
			}
		}
	}
	results, err := quality.Judge(p, counts, nil, now)
	if err != nil {
		return r, nil, err
	}
	// A part of a period may well have fewer rows than a whole one must have, and says nothing about the age of none.
	results = slices.DeleteFunc(results, func(x quality.Result) bool {
		return !r.Whole && (x.Metric == plan.MetricRowCount || x.Rows == 0)
	})
	if now.Sub(r.Accepted) < p.Stream.Over {
		return r, results, nil
	}
	for _, b := range judged {
		if err == nil && b.MaxRejected != "" {
			err = judgeRejected(&b, counts[b.Name], p.Stream.Over)
		}
	}
	if err == nil {
		err = quality.Verdict(results)
	}
	if err != nil {
		return r, results, errs.E(errs.Invalid, "", "%v", err).WithHint("nothing behind the last checkpoint was published; to go on in spite of it, run the pipeline with --accept")
	}
	return r, results, nil
}

func (r Recent) with(judged []plan.Block, period time.Duration, now time.Time, reports []Report) Recent {
	r.Spans = slices.Clone(r.Spans)
	for len(r.Spans) > 0 && now.Sub(r.Spans[0].Start) >= period+period/spansEach {
		r.Spans, r.Whole = r.Spans[1:], true
	}
	if n := len(r.Spans); n == 0 || now.Sub(r.Spans[n-1].Start) >= period/spansEach {
		r.Spans = append(r.Spans, Span{Start: now, Counts: map[string]quality.Count{}})
	}
	last := &r.Spans[len(r.Spans)-1]
	last.Counts = maps.Clone(last.Counts)
	for _, b := range judged {
		sum := last.Counts[b.Name]
		if sum.Measures = slices.Clone(sum.Measures); len(sum.Measures) != len(b.Quality) {
			sum = quality.Count{Measures: make([]int64, len(b.Quality))}
		}
		for _, report := range reports {
			c := report.Counts[b.Name]
			sum.In, sum.Out = sum.In+c.In, sum.Out+c.Out
			for i := range min(len(c.Measures), len(b.Quality)) {
				sum.Measures[i] = quality.Add(&b.Quality[i], sum.Measures[i], c.Measures[i])
			}
		}
		last.Counts[b.Name] = sum
	}
	return r
}

func judgeRejected(b *plan.Block, counts []quality.Count, period time.Duration) error {
	read, rejected := int64(0), int64(0)
	for _, c := range counts {
		read, rejected = read+c.In, rejected+c.In-c.Out
	}
	share, err := plan.ParseShare(b.MaxRejected)
	if err == nil && !share.Allows(rejected, read) {
		err = fmt.Errorf("source %s has rejected %d of %d rows within %s, and max_rejected is %s", b.Name, rejected, read, period, b.MaxRejected)
	}
	return err
}
