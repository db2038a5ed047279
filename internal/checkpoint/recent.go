package checkpoint

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// RecentCounts holds the counts of the most recent period. Quality rules and max_rejected= are evaluated against these
// counts before each commit.
type RecentCounts struct {
	// RulesDigest is a digest of the rule definitions and the period. The counts are reset when the digest changes,
	// because counts that were collected for the old rules do not apply to the new rules.
	RulesDigest string `json:"measured,omitempty"`
	Spans       []Span `json:"spans,omitempty"` // oldest first
	// The run has taken checkpoints without interruption from Since until Last.
	Since time.Time `json:"since,omitzero"`
	Last  time.Time `json:"last,omitzero"`
	// Newest holds the latest quality.TimestampMeasure of each column that has a freshness rule. That moment may be older than
	// the period.
	Newest map[string]int64 `json:"newest,omitempty"`
	// History holds the earlier row counts for row count change rules. Rows holds the counts of the current period,
	// and Opened is the start time of that period.
	History quality.History  `json:"history,omitempty"`
	Rows    map[string]int64 `json:"rows,omitempty"`
	Opened  time.Time        `json:"opened,omitzero"`
	// Accepted is the time at which a user accepted a rule violation. For one period after that, rules only produce
	// warnings.
	Accepted time.Time `json:"accepted,omitzero"`
}

// Span holds the counts of one subinterval of the period.
type Span struct {
	Start  time.Time                `json:"start"`
	Counts map[string]quality.Count `json:"counts"` // by block
}

// Tables holds what a slice measured when it last read its bounded inputs.
type Tables struct {
	Counts map[string]quality.Count `json:"counts,omitempty"` // by block
	// New is true if no earlier checkpoint included these counts.
	New bool `json:"new,omitempty"`
}

const spansPerPeriod = 12

// EvaluationInterval returns how often a run with quality rules takes a checkpoint when nothing changes.
func EvaluationInterval(s *plan.Stream) time.Duration {
	return max(s.CheckpointInterval, s.QualityPeriod/spansPerPeriod)
}

// Evaluate adds the reports of a checkpoint to a copy of r and evaluates the plan's rules against the result. If it
// returns an error, the checkpoint must not be committed.
func (r RecentCounts) Evaluate(p *plan.Plan, now time.Time, reports []Report) (RecentCounts, []quality.Result, error) {
	blocksWithRules := slicesx.Without(p.Blocks, func(b plan.Block) bool {
		return len(b.Quality) == 0 && !b.CountsKeys() && (b.MaxRejected == "" || !b.IsStreaming())
	})
	if len(blocksWithRules) == 0 {
		return RecentCounts{}, nil, nil
	}
	r.advance(p.Stream, rulesDigest(blocksWithRules, p.Stream.QualityPeriod), now)
	counts := map[string][]quality.Count{}
	for i := range blocksWithRules {
		if b := &blocksWithRules[i]; b.IsStreaming() {
			counts[b.Name] = r.addRows(b, reports)
		} else {
			counts[b.Name] = r.addTable(b, reports)
		}
	}
	r.endPeriod(p.Stream.QualityPeriod, now)
	results, err := r.results(p, counts, now)
	if err != nil || !r.Accepted.IsZero() {
		return r, results, err
	}
	for _, b := range blocksWithRules {
		if err == nil && b.MaxRejected != "" && b.IsStreaming() {
			err = checkMaxRejected(&b, counts[b.Name], p.Stream.QualityPeriod)
		}
	}
	if err == nil {
		err = quality.CheckResults(results)
	}
	if err != nil {
		return r, results, errs.E(errs.Invalid, "", "%v", err).WithHint("nothing after the last checkpoint was published; to continue anyway, run the pipeline with --accept")
	}
	return r, results, nil
}

func rulesDigest(checked []plan.Block, period time.Duration) string {
	text := []byte(period.String())
	for _, b := range checked {
		for _, q := range b.Quality {
			text = fmt.Appendf(text, "%q%q%q%q", b.Name, q.Metric, q.Columns, q.Condition)
		}
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// advance moves the period forward to now. It clones everything that the caller modifies afterwards, because the
// checkpoint might not be committed.
func (r *RecentCounts) advance(s *plan.Stream, digest string, now time.Time) {
	if !r.Accepted.IsZero() && now.Sub(r.Accepted) >= s.QualityPeriod { // Reset the counts, so that the accepted violation cannot stop the run again.
		*r = RecentCounts{Newest: r.Newest}
	}
	if r.RulesDigest != digest {
		*r = RecentCounts{RulesDigest: digest, Newest: r.Newest, Accepted: r.Accepted}
	}
	const slowCommit = 5 * time.Second
	if now.Sub(r.Last) > 2*EvaluationInterval(s)+slowCommit {
		r.Since, r.Opened, r.Rows = now, now, nil
	}
	r.Last, r.Spans = now, slices.Clone(r.Spans)
	r.Newest, r.History, r.Rows = cloneMap(r.Newest), cloneMap(r.History), cloneMap(r.Rows)
	if n := len(r.Spans); n == 0 || now.Sub(r.Spans[n-1].Start) >= s.QualityPeriod/spansPerPeriod {
		r.Spans = append(r.Spans, Span{Start: now})
	}
	for now.Sub(r.Spans[0].Start) >= s.QualityPeriod+s.QualityPeriod/spansPerPeriod {
		r.Spans = r.Spans[1:]
	}
	last := &r.Spans[len(r.Spans)-1]
	last.Counts = cloneMap(last.Counts)
}

// cloneMap is like maps.Clone but never returns nil.
func cloneMap[V any](m map[string]V) map[string]V { return maps.Collect(maps.All(m)) }

// addRows adds the counts of a streaming block to the last span and returns the block's counts for all spans.
func (r *RecentCounts) addRows(b *plan.Block, reports []Report) (counts []quality.Count) {
	last := r.Spans[len(r.Spans)-1].Counts
	sum := quality.Count{In: last[b.Name].In, Out: last[b.Name].Out, Measures: make([]int64, len(b.Quality))}
	copy(sum.Measures, last[b.Name].Measures)
	for _, report := range reports {
		c := report.Counts[b.Name]
		sum.In, sum.Out = sum.In+c.In, sum.Out+c.Out
		if hasChangeRule(b) {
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

// addTable returns the counts of a bounded block. If the counts are new and the block has a change rule, it also
// adds the row count to History.
func (r *RecentCounts) addTable(b *plan.Block, reports []Report) (counts []quality.Count) {
	rows, isNew := int64(0), false
	for _, report := range reports {
		if c, ok := report.Tables.Counts[b.Name]; ok {
			counts, rows, isNew = append(counts, c), rows+c.Out, isNew || report.Tables.New
		}
	}
	if isNew && hasChangeRule(b) {
		r.History.Add(b.Name, rows)
	}
	return counts
}

func hasChangeRule(b *plan.Block) bool {
	return slices.ContainsFunc(b.Quality, func(q plan.Quality) bool { return q.Metric == plan.MetricChange })
}

// endPeriod adds the current period's row counts to History once the period has elapsed. It skips the first period
// after an interruption. That period's count is too high, because it includes the rows that accumulated during the
// interruption.
func (r *RecentCounts) endPeriod(period time.Duration, now time.Time) {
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

// results evaluates the rules and omits those that cannot be decided yet. For example, a partial period may
// legitimately have no rows, or fewer rows than a rule requires for a full period.
func (r *RecentCounts) results(p *plan.Plan, counts map[string][]quality.Count, now time.Time) (results []quality.Result, err error) {
	all, err := quality.Evaluate(p, counts, nil, now)
	if err != nil {
		return nil, err
	}
	fullPeriod := r.Spans[0].Start.After(r.Since)
	for _, b := range p.Blocks {
		for i, q := range b.Quality {
			if q.Metric == plan.MetricChange {
				r.History.EvaluateNewest(&all[i], q.Runs)
			}
			if !r.Accepted.IsZero() {
				all[i].Severity = quality.Warn
			}
			if fullPeriod || !b.IsStreaming() || q.Counter != "" || q.Metric != plan.MetricRowCount && all[i].Rows > 0 {
				results = append(results, all[i])
			}
		}
		all = all[len(b.Quality):]
	}
	return results, nil
}

func checkMaxRejected(b *plan.Block, counts []quality.Count, period time.Duration) error {
	read, rejected := int64(0), int64(0)
	for _, c := range counts {
		read, rejected = read+c.In, rejected+c.In-c.Out
	}
	limit, err := plan.ParseRowLimit(b.MaxRejected)
	if err == nil && !limit.Allows(rejected, read) {
		err = fmt.Errorf("source %s rejected %d of %d rows within %s, which exceeds max_rejected=%s", b.Name, rejected, read, period, b.MaxRejected)
	}
	return err
}
