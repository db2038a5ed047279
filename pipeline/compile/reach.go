package compile

import (
	"regexp"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/template"
	"github.com/runink/runink/pipeline/engine/files"
)

// A condition such as t >= ${start} - INTERVAL '1 month' has another offset for each partition, and so has date_trunc. The
// reach is therefore the largest that the conditions have in the first and the last partition of each month of a leap cycle.
// Those include every weekday and every length of a month. One far partition reveals a bound that does not move.

// partitionInputs needs the ranges of findReadRanges.
func (s *scenario) partitionInputs(p *plan.Plan) (in plan.PartitionInputs) {
	if p.Partitioned == nil {
		return in
	}
	calendar, err := p.Partitioned.Calendar()
	if err != nil { // parseIntervals has reported it.
		return in
	}
	in.Reach = map[string]map[string]plan.Reach{}
	for i := range p.Blocks {
		source := &p.Blocks[i]
		if source.Kind != plan.KindSource || source.TableVersion != 0 {
			continue
		}
		if table := source.ManagedTable(); s.schedule != nil && slices.Contains(s.schedule.On, table) {
			in.Reach[table] = widerReaches(in.Reach[table], reachesOf(p, calendar, source))
		}
		for _, sink := range p.Blocks {
			if sink.Kind == plan.KindSink && readsPastOf(source, &sink) {
				in.InOrder = true
				in.RerunsLater = in.RerunsLater || replacesRows(&sink)
			}
		}
	}
	if len(in.Reach) == 0 {
		in.Reach = nil
	}
	return in
}

func replacesRows(sink *plan.Block) bool {
	return sink.Range != nil || sink.Connector != nil && sink.Connector.Options["mode"] == "upsert"
}

// readsPastOf reports whether a source may read what a sink has written for earlier partitions.
func readsPastOf(source, sink *plan.Block) bool {
	if source.Range != nil && (sink.Range == nil || sink.Range.Column == source.Range.Column) {
		return false
	}
	from, to := source.Connector, sink.Connector
	if from == nil || to == nil {
		return source.ManagedTable() != "" && source.URI == sink.URI
	}
	return from.Namespace == to.Namespace && to.Name != "" && (from.Name == to.Name || mentionsTable(from.Options["query"], to.Name))
}

// mentionsTable errs towards true, because only the database can resolve the names in a query.
func mentionsTable(query, qualifiedName string) bool {
	table := qualifiedName[strings.LastIndexByte(qualifiedName, '.')+1:]
	return regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(table) + `($|\W)`).MatchString(query)
}

// widerReaches combines the reaches of two sources of a table. earlier is nil for the first.
func widerReaches(earlier, next map[string]plan.Reach) map[string]plan.Reach {
	if earlier == nil {
		return next
	}
	both := map[string]plan.Reach{}
	for column, a := range earlier {
		if b, ok := next[column]; ok {
			both[column] = plan.Reach{Before: max(a.Before, b.Before), After: max(a.After, b.After)}
		}
	}
	return both
}

func reachesOf(p *plan.Plan, calendar *plan.Calendar, source *plan.Block) map[string]plan.Reach {
	reaches := map[string]plan.Reach{}
	for _, f := range p.Schemas[source.Out].Fields {
		if source.Range != nil && source.Range.Column == f.Name && !source.Range.IncludesTo {
			reaches[f.Name] = plan.Reach{}
		} else if f.Type == "time" {
			reaches[f.Name] = reachOf(p, calendar, source, &f)
		}
	}
	return reaches
}

func reachOf(p *plan.Plan, calendar *plan.Calendar, source *plan.Block, column *plan.Field) (r plan.Reach) {
	unlimited := plan.Reach{Before: plan.UnlimitedReach, After: plan.UnlimitedReach}
	boundsOf := func(x plan.Period) (start, end time.Time) {
		if plan.PartitionRange(column).IsLocal() {
			return x.LocalStart, x.LocalEnd
		}
		return x.Start, x.End
	}
	earliest, latest := boundsOf(calendar.Widen(calendar.First, unlimited))
	for _, probe := range probesOf(calendar) {
		env := &probeEnv{plan: p, values: probe.Params()}
		mayNeed := files.TimeFilter(p, env, source, column.Name)
		r.Before = leastFrom(r.Before, func(n int) bool {
			start, _ := boundsOf(calendar.Shift(probe, -n))
			return !start.After(earliest) || !mayNeed(earliest, start)
		})
		r.After = leastFrom(r.After, func(n int) bool {
			_, end := boundsOf(calendar.Shift(probe, n))
			return !end.Before(latest) || !mayNeed(end, latest)
		})
		if env.hasOtherParams || r == unlimited {
			return unlimited
		}
	}
	return r
}

// longestLimitedReach is below the distance of the far probe in every unit.
const longestLimitedReach = 20_000

// leastFrom returns the least n from least on that suffices, or else plan.UnlimitedReach.
func leastFrom(least int, suffices func(n int) bool) int {
	if least == plan.UnlimitedReach || suffices(least) {
		return least
	}
	if n := sort.Search(longestLimitedReach, suffices); n < longestLimitedReach {
		return n
	}
	return plan.UnlimitedReach
}

func probesOf(calendar *plan.Calendar) []plan.Period {
	probes := []plan.Period{calendar.First, calendar.Shift(calendar.First, 2*longestLimitedReach)}
	year := calendar.First.LocalStart.Year()
	for month := range 48 {
		first := calendar.AtLocal(time.Date(year+1, time.Month(month+1), 1, 0, 0, 0, 0, time.UTC))
		probes = append(probes, first, calendar.Previous(first))
	}
	return probes
}

// probeEnv has the parameters of one partition. It notes whether a condition reads another, whose value is not known yet.
type probeEnv struct {
	plan           *plan.Plan
	values         map[string]string
	hasOtherParams bool
}

func (e *probeEnv) Param(name string) any {
	declared := e.plan.Params[slices.IndexFunc(e.plan.Params, func(p plan.Param) bool { return p.Name == name })]
	text, isOwn := e.values[name]
	if !isOwn {
		text = map[string]string{"int": "1", "float": "1", "bool": "true", "duration": "1s", "time": e.values[plan.ParamEnd]}[declared.Type]
	}
	value, err := rule.Param(declared.Type, text)
	e.hasOtherParams = e.hasOtherParams || !isOwn || err != nil
	return value
}

func (e *probeEnv) Expand(s string) (string, error) { return template.Text(s, e.values) }

func (*probeEnv) Masked(_, value string) string { return value }
