package checkpoint

import (
	"crypto/sha256"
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
	// Measured stands for what the rules measure. The counts of other rules say nothing about these.
	Measured string `json:"measured,omitempty"`
	Spans    []Span `json:"spans,omitempty"` // the oldest first
	// The run has taken checkpoints without a break from Since until Last.
	Since time.Time `json:"since,omitzero"`
	Last  time.Time `json:"last,omitzero"`
	// Newest has the quality.Moment of each column whose freshness is judged. It may be older than the period.
	Newest map[string]int64 `json:"newest,omitempty"`
	// Rules about change compare the counts in History. Rows are those of the next period, which has begun at Opened.
	History quality.History  `json:"history,omitempty"`
	Rows    map[string]int64 `json:"rows,omitempty"`
	Opened  time.Time        `json:"opened,omitzero"`
	// Accepted is when somebody has accepted a broken rule. Rules only warn for one period after it.
	Accepted time.Time `json:"accepted,omitzero"`
}

// Span is a part of the period.
type Span struct {
	Start  time.Time                `json:"start"`
	Counts map[string]quality.Count `json:"counts"` // by block
}

// Tables is what a slice has measured when it last read its rows that end.
type Tables struct {
	Counts map[string]quality.Count `json:"counts,omitempty"` // by block
	// New says that no earlier checkpoint has had them.
	New bool `json:"new,omitempty"`
}

const spansEach = 12

// JudgedEvery is how often a run with quality rules takes a checkpoint while nothing changes.
func JudgedEvery(s *plan.Stream) time.Duration { return max(s.Every, s.Over/spansEach) }

// Judge adds the reports of a checkpoint, and judges the rules of a plan. An error says that the checkpoint must not be committed.
func (r Recent) Judge(p *plan.Plan, now time.Time, reports []Report) (Recent, []quality.Result, error) {
	judged := slices.DeleteFunc(slices.Clone(p.Blocks), func(b plan.Block) bool {
		return len(b.Quality) == 0 && !b.CountsKeys() && (b.MaxRejected == "" || !b.Endless())
	})
	if len(judged) == 0 {
		return Recent{}, nil, nil
	}
	r.advance(p.Stream, measuredBy(judged, p.Stream.Over), now)
	counts := map[string][]quality.Count{}
	for i := range judged {
		if b := &judged[i]; b.Endless() {
			counts[b.Name] = r.addRows(b, reports)
		} else {
			counts[b.Name] = r.addTable(b, reports)
		}
	}
	r.endPeriod(p.Stream.Over, now)
	results, err := r.results(p, counts, now)
	if err != nil || !r.Accepted.IsZero() {
		return r, results, err
	}
	for _, b := range judged {
		if err == nil && b.MaxRejected != "" && b.Endless() {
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

func measuredBy(judged []plan.Block, period time.Duration) string {
	text := []byte(period.String())
	for _, b := range judged {
		for _, q := range b.Quality {
			text = fmt.Appendf(text, "%q%q%q%q", b.Name, q.Metric, q.Columns, q.Holds)
		}
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// advance moves the period to a time. It copies what Judge then changes, because the checkpoint may not be committed.
func (r *Recent) advance(s *plan.Stream, measured string, now time.Time) {
	if !r.Accepted.IsZero() && now.Sub(r.Accepted) >= s.Over { // The rows that were accepted must not stop the run again.
		*r = Recent{Newest: r.Newest}
	}
	if r.Measured != measured {
		*r = Recent{Measured: measured, Newest: r.Newest, Accepted: r.Accepted}
	}
	const slowCommit = 5 * time.Second
	if now.Sub(r.Last) > 2*JudgedEvery(s)+slowCommit {
		r.Since, r.Opened, r.Rows = now, now, nil
	}
	r.Last, r.Spans = now, slices.Clone(r.Spans)
	r.Newest, r.History, r.Rows = copyOf(r.Newest), copyOf(r.History), copyOf(r.Rows)
	if n := len(r.Spans); n == 0 || now.Sub(r.Spans[n-1].Start) >= s.Over/spansEach {
		r.Spans = append(r.Spans, Span{Start: now})
	}
	for now.Sub(r.Spans[0].Start) >= s.Over+s.Over/spansEach {
		r.Spans = r.Spans[1:]
	}
	last := &r.Spans[len(r.Spans)-1]
	last.Counts = copyOf(last.Counts)
}

// copyOf is maps.Clone that never returns nil.
func copyOf[V any](m map[string]V) map[string]V { return maps.Collect(maps.All(m)) }

// addRows adds the counts of an endless block to the last span, and returns those of all spans.
func (r *Recent) addRows(b *plan.Block, reports []Report) (counts []quality.Count) {
	last := r.Spans[len(r.Spans)-1].Counts
	sum := quality.Count{In: last[b.Name].In, Out: last[b.Name].Out, Measures: make([]int64, len(b.Quality))}
	copy(sum.Measures, last[b.Name].Measures)
	for _, report := range reports {
		c := report.Counts[b.Name]
		if sum.In, sum.Out = sum.In+c.In, sum.Out+c.Out; compares(b) {
			r.Rows[b.Name] += c.Out
		}
		for i := range min(len(c.Measures), len(b.Quality)) {
			sum.Measures[i] = quality.Add(&b.Quality[i], sum.Measures[i], c.Measures[i])
		}
	}
	for i, q := range b.Quality {
		if q.Metric == plan.MetricFreshness {
			column := b.Name + "/" + q.Columns[0]
			r.Newest[column] = max(r.Newest[column], sum.Measures[i])
			sum.Measures[i] = r.Newest[column]
		}
	}
	last[b.Name] = sum
	for _, s := range r.Spans {
		counts = append(counts, s.Counts[b.Name])
	}
	return counts
}

// addTable returns the counts of a block whose rows end.
func (r *Recent) addTable(b *plan.Block, reports []Report) (counts []quality.Count) {
	rows, isNew := int64(0), false
	for _, report := range reports {
		if c, ok := report.Tables.Counts[b.Name]; ok {
			counts, rows, isNew = append(counts, c), rows+c.Out, isNew || report.Tables.New
		}
	}
	if isNew && compares(b) {
		r.History.Add(b.Name, rows)
	}
	return counts
}

func compares(b *plan.Block) bool {
	return slices.ContainsFunc(b.Quality, func(q plan.Quality) bool { return q.Metric == plan.MetricChange })
}

// endPeriod leaves out the first period after a break, because that also has the rows which have waited.
func (r *Recent) endPeriod(period time.Duration, now time.Time) {
	if now.Sub(r.Opened) < period {
		return
	}
	if r.Opened.After(r.Since) {
		for block, rows := range r.Rows {
			r.History.Add(block, rows)
		}
	}
	r.Opened, r.Rows = now, nil
}

// results leaves out the rules that cannot be judged yet. A part of a period may well have fewer rows than a whole one
// must have, or none.
func (r *Recent) results(p *plan.Plan, counts map[string][]quality.Count, now time.Time) (results []quality.Result, err error) {
	all, err := quality.Judge(p, counts, nil, now)
	if err != nil {
		return nil, err
	}
	whole := r.Spans[0].Start.After(r.Since)
	for _, b := range p.Blocks {
		for i, q := range b.Quality {
			if q.Metric == plan.MetricChange {
				r.History.JudgeNewest(&all[i], q.Runs)
			}
			if !r.Accepted.IsZero() {
				all[i].Severity = quality.Warn
			}
			if whole || !b.Endless() || q.Counter != "" || q.Metric != plan.MetricRowCount && all[i].Rows > 0 {
				results = append(results, all[i])
			}
		}
		all = all[len(b.Quality):]
	}
	return results, nil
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
