package compile

import (
	"cmp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// parsePartitioned parses @partitioned, and declares the parameters that it implies.
func (s *scenario) parsePartitioned(a *lang.Annotation) {
	if s.partitioned != nil {
		s.Diags.AddAt(lang.CodeArgs, a, "pipeline has more than one @partitioned annotation").WithHint("remove one of them")
		return
	}
	s.partitioned, s.partitionedAt = &plan.Partitioning{}, a
	for _, p := range plan.PartitionParamDeclarations() {
		if old := s.Params.Find(p.Name); old != nil {
			s.Diags.Add(lang.CodeDuplicate, old.Pos, len("@param"), "@partitioned declares the parameter %q", p.Name).WithHint("remove or rename this one")
		}
		p.Pos = a.Pos
		s.Params.List = append(s.Params.List, p)
	}
	s.parseIntervals(a, s.partitioned)
	if arg := a.Arg("lookback"); arg != nil {
		var err error
		if s.partitioned.Lookback, err = strconv.Atoi(arg.Value.Text); err != nil || s.partitioned.Lookback < 0 || s.partitioned.Lookback > plan.MaxLookback {
			s.badValue(arg.Value, "invalid lookback %q", arg.Value.Text).WithHint("write a number of partitions from 0 to %d", plan.MaxLookback)
		}
	}
}

func (s *scenario) parseIntervals(a *lang.Annotation, p *plan.Partitioning) {
	by, since, zone := a.Arg("by"), a.Arg("since"), a.Arg("zone")
	if by == nil || since == nil {
		s.Diags.AddAt(lang.CodeArgs, a, "@partitioned requires by= and since=").WithHint(`write @partitioned(by=day, since="2026-03-01")`)
		return
	}
	if p.By = by.Value.Text; !slices.Contains(plan.PartitionUnits, p.By) {
		s.badValue(by.Value, "unknown value %q for by=", p.By).WithHint("%s", cmp.Or(lang.DidYouMean(p.By, plan.PartitionUnits), "write hour, day, week or month"))
		return
	}
	if zone != nil && zone.Value.Text != "UTC" {
		p.Zone = zone.Value.Text
	}
	calendar, err := plan.NewCalendar(p.By, p.Zone)
	if err != nil {
		s.badValue(zone.Value, "%v", err).WithHint("remove zone=, or use an IANA time zone name, such as Europe/Paris, with days, weeks or months")
		return
	}
	p.Since = since.Value.Text
	if day, err := time.Parse(time.DateOnly, p.Since); err == nil && calendar.AtLocal(day).LocalStart.Equal(day) {
		p.Since = calendar.AtLocal(day).Name
	}
	if first, err := calendar.Named(p.Since); err != nil {
		s.badValue(since.Value, "%v", err).WithHint("write that name, or the date on which the first %s starts", p.By)
	} else if first.Start.Unix() < 0 {
		s.badValue(since.Value, "partitions cannot start before 1970").WithHint("write a later date")
	}
}

// checkPartitioning reports the settings that contradict @partitioned.
func (s *scenario) checkPartitioning() {
	a := s.partitionedAt
	if a == nil {
		return
	}
	if s.Stream != nil {
		s.Diags.AddAt(lang.CodeMisplaced, a, "a streaming pipeline cannot have @partitioned").WithHint("remove it, and use @window")
	}
	if lookback := a.Arg("lookback"); lookback != nil && (s.schedule == nil || s.schedule.Times == "") {
		s.Diags.AddAtKey(lang.CodeKey, lookback, "lookback= applies only to scheduled times").WithHint(`remove it, or add @schedule("0 2 * * *")`)
	}
	for _, key := range []string{"missed", "overlap"} {
		if s.scheduleAt != nil && s.scheduleAt.Arg(key) != nil {
			s.Diags.Add(lang.CodeKey, s.scheduleAt.Arg(key).KeyPos, len(key), "%s= does not apply with @partitioned, because every partition runs", key).WithHint("remove it")
		}
	}
	for _, b := range s.Blocks {
		if b.Connector != nil && b.Connector.Resume {
			s.Diags.AddAt(lang.CodeKey, b, "resume=true would give the rows of all partitions to the first that runs").
				WithHint("remove it, and filter by ${start} and ${end}")
		}
		if b.Kind == plan.KindSink && (b.ManagedTable() != "" || b.TakesTimeRanges) && b.AST.Head.Arg("mode") == nil {
			s.Diags.AddAt(lang.CodeKey, b, "sink %q needs mode=, because a partition can run more than once", b.Name).
				WithHint("add mode=overwrite and time=COLUMN to replace only the rows of the partition")
		}
		if b.Step != nil && b.InSchema != nil && s.partitioned.Zone != "" {
			s.checkClocks(b)
		}
	}
}

// checkClocks reports the comparisons of a step that would be off by the offset of the partitions' zone.
func (s *scenario) checkClocks(b *graph.Block) {
	texts := []string{b.Step.Where}
	for _, e := range b.Step.Exprs {
		texts = append(texts, e.Expr)
	}
	for _, text := range texts {
		if n, err := expr.Parse(text, b.InSchema.Fields, s.Params.List); err == nil { // Others report what cannot be parsed.
			n.Walk(func(n *expr.Node) { s.checkClock(b, n) })
		}
	}
}

func (s *scenario) checkClock(b *graph.Block, n *expr.Node) {
	_, name, param := comparisonIn(n)
	column, bound := b.InSchema.Field(name), strings.TrimPrefix(param, "local_")
	if column == nil || column.Type != "time" || bound != plan.ParamStart && bound != plan.ParamEnd {
		return
	}
	report := func(holds, right string) *lang.Diagnostic {
		return s.Diags.AddAt(lang.CodeType, b, "column %q holds %s, so comparing it with ${%s} shifts the partition by the offset of %s", name, holds, param, s.partitioned.Zone).
			WithHint("compare it with ${%s}", right)
	}
	switch isLocal := param != bound; {
	case column.IsDateOnly() && !isLocal:
		report("dates", "local_"+bound)
	case column.IsZoneless() && !isLocal:
		report("timestamps without a zone", "local_"+bound).WithHint("if they are local times, compare it with ${local_%s}; if they are in UTC, say so with AT TIME ZONE 'UTC'", bound).Warn()
	case !column.IsDateOnly() && !column.IsZoneless() && isLocal:
		report("timestamps with a zone", bound)
	}
}

const modeOverwrite = "overwrite"

// parseOverwrite parses mode=overwrite and time= of a sink whose columns are known.
func (s *scenario) parseOverwrite(b *graph.Block) {
	mode, column := b.AST.Head.Arg("mode"), b.AST.Head.Arg("time")
	overwrites := mode != nil && mode.Value.Text == modeOverwrite
	if b.ManagedTable() == "" && !b.TakesTimeRanges { // The keys mean what the connector says.
		return
	}
	switch {
	case !overwrites && column != nil:
		s.Diags.AddAtKey(lang.CodeKey, column, "time= requires mode=overwrite").WithHint("set mode=overwrite, or remove time=")
	case !overwrites:
	case s.partitioned == nil:
		s.badValue(mode.Value, "mode=overwrite replaces one partition, but the pipeline has none").
			WithHint(`add @partitioned(by=day, since="2026-03-01") above Scenario:, or use mode=replace`)
	case column == nil:
		s.badValue(mode.Value, "mode=overwrite requires time=").WithHint("set time= to the column that decides the partition of a row")
	default:
		s.setOverwrittenRange(b, column.Value)
	}
}

func (s *scenario) setOverwrittenRange(b *graph.Block, name lang.Value) {
	switch f := b.InSchema.Field(name.Text); {
	case f == nil:
		s.Diags.AddAt(lang.CodeField, name, "the rows have no column %q", name.Text).
			WithHint("%s", lang.SuggestName(name.Text, "name a column of dates or timestamps", b.InSchema.Names))
	case f.Type != "time":
		s.Diags.AddAt(lang.CodeType, name, "column %q holds neither dates nor timestamps", f.Name).WithHint("cast it before the sink")
	case f.IsDateOnly() && s.partitioned.By == plan.ByHour:
		s.Diags.AddAt(lang.CodeType, name, "column %q holds dates, which cannot be divided into hours", f.Name).WithHint("name a column of timestamps")
	case f.PII != "":
		s.Diags.AddAt(lang.CodeType, name, "column %q is personal data, so a mask could move rows out of their partition", f.Name).WithHint("name another column")
	default:
		b.Range = plan.PartitionRange(f)
	}
}

// findReadRanges gives a source the range of times outside of which a filter drops all its rows without a trace.
// Managed tables and databases then do not deliver those rows.
func (s *scenario) findReadRanges(p *plan.Plan) {
	for i := range p.Blocks {
		source := &p.Blocks[i]
		if b := s.ByName[source.Name]; b != nil && b.PartitionColumn != "" && len(p.Params) == 0 && source.MaxRejected == "" {
			source.Range = constantRange(b.PartitionColumn, files.TimeFilter(p, nil, source, b.PartitionColumn))
		}
		if source.Kind != plan.KindSource || source.ManagedTable() == "" && !s.ByName[source.Name].TakesTimeRanges || p.Partitioned == nil {
			continue
		}
		filter := onlyFilterOf(p, source)
		if filter == nil {
			continue
		}
		// The engine reports an expression that it cannot parse.
		if n, err := expr.Parse(filter.Step.Where, p.Schemas[filter.In[0]].Fields, p.Params); err == nil {
			source.Range = rangeIn(n)
		}
	}
}

// constantRange returns the smallest range, in whole seconds, outside of which no row is needed, or nil if any may be.
func constantRange(column string, mayNeed func(from, to time.Time) bool) *plan.TimeRange {
	first, end := time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	at := func(second int) time.Time { return time.Unix(first.Unix()+int64(second), 0).UTC() }
	seconds := int(end.Unix() - first.Unix())
	from := sort.Search(seconds, func(i int) bool { return mayNeed(first, at(i+1)) })
	to := sort.Search(seconds, func(i int) bool { return i >= from && !mayNeed(at(i), end) })
	if from == 0 && to == seconds {
		return nil
	}
	return &plan.TimeRange{Column: column, From: at(from).Format(time.RFC3339), To: at(to).Format(time.RFC3339)}
}

// onlyFilterOf returns the filter that receives all rows of a source, or nil if anything else can observe them.
func onlyFilterOf(p *plan.Plan, source *plan.Block) (filter *plan.Block) {
	hasRules := slices.ContainsFunc(p.Schemas[source.Out].Fields, func(f plan.Field) bool { return len(f.Rules) > 0 })
	if hasRules || len(source.Quality) > 0 || source.Annotates != nil || source.MaxRejected != "" {
		return nil
	}
	for _, e := range p.Edges {
		if e.From != source.Name || e.CarriesDeadLetters() {
			continue
		}
		if filter != nil || e.Port != "" || e.When != "" || e.Otherwise {
			return nil
		}
		filter = p.Find(e.To)
	}
	if filter == nil || filter.Step == nil || filter.Step.Kind != plan.StepFilter {
		return nil
	}
	return filter
}

// rangeIn returns the first column that a condition limits from both sides by parameters of the partition.
func rangeIn(condition *expr.Node) *plan.TimeRange {
	var ranges []*plan.TimeRange
	for _, n := range operator.Conjuncts(condition) {
		op, column, param := comparisonIn(n)
		if !slices.Contains(plan.PartitionParams[1:], param) {
			continue
		}
		i := slices.IndexFunc(ranges, func(r *plan.TimeRange) bool { return r.Column == column })
		if i < 0 {
			i, ranges = len(ranges), append(ranges, &plan.TimeRange{Column: column})
		}
		if r := ranges[i]; op == expr.OpLt || op == expr.OpLe || op == expr.OpEq {
			r.To, r.IncludesTo = param, op != expr.OpLt
		}
		if op == expr.OpGt || op == expr.OpGe || op == expr.OpEq {
			ranges[i].From = param
		}
	}
	return slicesx.First(ranges, func(r *plan.TimeRange) bool { return r.From != "" && r.To != "" })
}

var mirrored = strings.NewReplacer("<", ">", ">", "<")

// comparisonIn returns the operands of a comparison of a column with a parameter, as if the column were on the left.
func comparisonIn(n *expr.Node) (op expr.Op, column, param string) {
	if len(n.Args) != 2 {
		return "", "", ""
	}
	switch left, right := n.Args[0], n.Args[1]; {
	case left.Op == expr.OpField && right.Op == expr.OpParam:
		return n.Op, left.Name, right.Name
	case left.Op == expr.OpParam && right.Op == expr.OpField:
		return expr.Op(mirrored.Replace(string(n.Op))), right.Name, left.Name
	}
	return "", "", ""
}
