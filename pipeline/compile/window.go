package compile

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/lint"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// defaultAhead is the default limit on how far in the future a row's event time may be.
const defaultAhead = time.Hour

// defaultJump returns how far one row may advance the watermark if @window has no jump=. It must be more than the ordinary
// gaps of a stream, which would otherwise delay its results. The length of a window is a clue to those gaps.
func defaultJump(w *graph.Window) time.Duration {
	if w.Size == 0 {
		return w.Lateness + time.Hour
	}
	return w.Lateness + max(2*w.Size, 15*time.Minute)
}

// parseJump parses jump=, which may be nil.
func (s *scenario) parseJump(a *lang.Arg) *time.Duration {
	switch {
	case a == nil:
		return nil
	case a.Value.Text == "off":
		return new(time.Duration)
	}
	return new(s.parseDuration(a, time.Millisecond, 0))
}

func (s *scenario) parseDuration(a *lang.Arg, minimum, fallback time.Duration) time.Duration {
	if a == nil {
		return fallback
	}
	return operator.Span(s.Diags, a.Key, a.Value, minimum)
}

// calendarUnits holds the units that only the length of a window can have.
var calendarUnits = map[string]struct {
	calendar string
	length   time.Duration
}{"w": {plan.Weeks, plan.Week}, "mo": {plan.Months, plan.Month}, "y": {plan.Months, 12 * plan.Month}}

// parseWindowLength parses a duration, or a number of calendar units.
func (s *scenario) parseWindowLength(a *lang.Arg) (length time.Duration, calendar string) {
	const maxLength = 120 * plan.Month
	suffix := strings.TrimLeft(a.Value.Text, "+-.0123456789")
	unit, ok := calendarUnits[suffix]
	if !ok {
		return s.parseDuration(a, time.Millisecond, 0), ""
	}
	n, err := strconv.Atoi(strings.TrimSuffix(a.Value.Text, suffix))
	if most := int(maxLength / unit.length); err != nil || n < 1 || n > most {
		s.badValue(a.Value, "%s= must be a whole number from 1%s to %d%[2]s, not %[4]q", a.Key, suffix, most, a.Value.Text).WithHint("write 1w, 3mo or 1y")
		n = 1
	}
	return time.Duration(n) * unit.length, unit.calendar
}

// parseEarly parses early=, which may be nil.
func (s *scenario) parseEarly(w *graph.Window, a *lang.Arg) {
	switch {
	case a == nil || a.Value.Text == "false":
	case a.Value.Text != "true":
		s.badValue(a.Value, "early must be true or false, not %q", a.Value.Text).WithHint("write early=true; @checkpoint(every=…) sets how often results are published")
	case w.Window == plan.Session:
		s.badValue(a.Value, "a session has no early results: its bounds change, so a later result could not replace an earlier one").WithHint("use tumbling or sliding windows")
	default:
		w.Early = true
	}
}

// parseWindow parses the @window annotation of a block. The step itself decides whether it accepts a window. The
// remaining checks are in checkTimedStep.
func (s *scenario) parseWindow(b *graph.Block) {
	all := b.AST.Mod("window")
	if len(all) == 0 || isSQLStep(b) { // A query passes the annotation on to its parts.
		return
	}
	a := all[0]
	w := &graph.Window{AST: a, Idle: s.parseDuration(a.Arg("idle"), time.Second, 0), Ahead: s.parseDuration(a.Arg("ahead"), 0, defaultAhead)}
	w.Jump = s.parseJump(a.Arg("jump"))
	b.Window, w.Lateness = w, s.parseDuration(a.Arg("lateness"), 0, 0)
	invalid := func(format string, args ...any) *lang.Diagnostic {
		return s.Diags.AddAt(lang.CodeValue, a, format, args...)
	}
	for _, kind := range []string{plan.Tumbling, plan.Sliding, plan.Session} {
		if size := a.Arg(kind); size != nil && w.Window != "" {
			invalid("a window cannot be both %s and %s", w.Window, kind).WithHint("remove one of them")
		} else if size != nil {
			w.Window = kind
			w.Size, w.Calendar = s.parseWindowLength(size)
		}
	}
	every, zone, column := a.Arg("every"), a.Arg("zone"), a.Arg("time")
	inMonths := w.Calendar == plan.Months
	w.Every = w.Size
	if every != nil {
		w.Every, w.Calendar = s.parseWindowLength(every)
	}
	s.parseEarly(w, a.Arg("early"))
	switch {
	case (every != nil) != (w.Window == plan.Sliding):
		invalid("sliding= and every= must be used together").WithHint("write @window(sliding=10m, every=1m, …) for ten-minute windows that start every minute")
	case w.Window == plan.Session && w.Calendar != "":
		invalid("the gap of a session cannot be in calendar %s", w.Calendar).WithHint("write a number of days")
	case inMonths != (w.Calendar == plan.Months):
		invalid("months differ in length, so they cannot be combined with other units").WithHint("give both lengths in months, or both in days")
	case w.Every > 0 && w.Size%w.Every != 0:
		invalid("%s is not a multiple of %s", w.FormatLength(w.Size), w.FormatLength(w.Every)).WithHint("choose an every= value that divides the window length evenly")
	case column == nil:
		invalid("@window requires time=").WithHint("specify the event-time column, or write time=arrival to use the machine's clock")
	case zone != nil && (w.Window == plan.Session || w.Every == 0 || w.Every%(24*time.Hour) != 0):
		invalid("zone= sets where days begin, so it applies only to windows of whole days").WithHint("remove it")
	case zone != nil:
		if _, err := time.LoadLocation(zone.Value.Text); err != nil {
			invalid("unknown time zone %q", zone.Value.Text).WithHint("write a name such as Europe/Paris")
		}
		w.Zone = zone.Value.Text
	}
}

// checkTimedStep completes the analysis of a step with time-based state, and rejects @window and within= on all
// other blocks.
func (s *scenario) checkTimedStep(b *graph.Block) {
	w, within := b.Window, b.AST.Head.Arg("within")
	if b.Kind == plan.KindStep && (b.Step == nil || b.InSchema == nil || b.OutSchema == nil) {
		return // An error was already reported for the step.
	}
	props := b.Properties()
	var t *plan.Timed
	if b.Step != nil {
		t = b.Step.Timed
	}
	if within != nil && b.Step != nil && (t == nil || !props.AcceptsWithin) {
		s.Diags.AddAtKey(lang.CodeKey, within, "within= applies only to the built-in distinct and join steps").WithHint("%s", cmp.Or(backquoteHint(b.AST.Head, "within"), "remove it"))
	}
	if w != nil && (t == nil || t.Window != w.Window || t.Latest || props.Aggregates && t.Window == "") {
		s.Diags.AddAt(lang.CodeMisplaced, w.AST, "%s %q does not support this kind of @window", b.Kind, b.Name).
			WithHint("only aggregate and top accept a window length; use @window(time=…) without a length on window, on distinct or join with within=, on join with asof=, or on a Go step with key=")
		return
	}
	if t == nil {
		return
	}
	if w != nil && w.Early && !props.Aggregates {
		s.badValue(w.AST.Arg("early").Value, "only aggregate has early results").WithHint("remove early=")
	}
	if w != nil {
		s.parseTimeColumns(b, t)
	} else if t.Within != nil {
		s.reportMissingArg(b, "@window(time=…)", "@window(time=[LEFT, RIGHT]) on the step, naming the time column of each side")
	}
	if t.Window != "" && len(t.Times) == 0 && !b.IsStreaming() && !s.Diags.HasErrors() {
		s.StreamingError(b, "stream %s is bounded, so its arrival time is meaningless", inputName(b)).WithHint("specify a column in time=")
	}
	if len(t.Times) == 0 {
		return
	}
	b.Failures, b.RareRejections = append(b.Failures, graph.Failure{Port: "rejected", Kinds: []string{"time"}}), append(b.RareRejections, "time")
	if props.Late == operator.LateAccepted {
		return
	}
	port := "late"
	if props.Late == operator.LateRejected {
		port = "rejected"
	}
	b.Failures = append(b.Failures, graph.Failure{Port: port, Kinds: []string{"late"}})
	if !b.IsStreaming() {
		b.RareRejections = append(b.RareRejections, "late")
	}
}

// parseTimeColumns parses time= and makes the upstream sources track those columns as event time.
func (s *scenario) parseTimeColumns(b *graph.Block, t *plan.Timed) {
	w := b.Window
	a := w.AST.Arg("time")
	t.Lateness = w.Lateness
	if a == nil || a.Value.Text == "arrival" && b.InSchema.Field("arrival") == nil && t.Within == nil && !t.Ordered {
		return
	}
	orderedBy := t.Times
	t.Times = nil
	names, sides := a.Value.Elems(), [][]*graph.Stream{b.Inputs}
	if b.Right != nil {
		sides = append(sides, []*graph.Stream{b.Right})
	}
	if len(names) == 0 || len(names) > len(sides) {
		s.Diags.AddAt(lang.CodeValue, a.Value, "time= requires one column per input").WithHint("write time=at, or time=[LEFT, RIGHT] for a join")
		return
	}
	for i, streams := range sides {
		v, sc := names[min(i, len(names)-1)], [2]*graph.Schema{b.InSchema, b.RightSchema}[i]
		f, lag := sc.Field(v.Text), time.Duration(0)
		switch {
		case f == nil:
			s.reportMissingField(v.At(0), max(len(v.Text), 1), b.Name, v.Text, sc, streams[0].Block.Name)
		case f.Type != "time":
			s.Diags.AddAtText(lang.CodeType, v, "column %q is %s, not a time", v.Text, rule.Article(f.Type)).WithHint("declare it as a time in the source's contract, or convert it with a cast step")
		case i < len(orderedBy) && orderedBy[i].Column != v.Text:
			s.badValue(v, "step %q orders its rows by %q, so %q cannot be their event time", b.Name, orderedBy[i].Column, v.Text).WithHint("use the same column in both places")
		default:
			for _, st := range streams {
				lag = max(lag, s.traceTimeColumn(st.Block, v.Text, w, v))
			}
			fixed := t.Window == plan.Tumbling || t.Window == plan.Sliding
			if fixed && slices.ContainsFunc(streams, func(st *graph.Stream) bool { return isWindowEnd(st.Block, v.Text) }) {
				s.Diags.AddAtText(lang.CodeValue, v, "%q is the first instant after an upstream window, so a window that ends on a boundary of %s is counted in the next period", v.Text, b.Name).
					WithHint("use the upstream window's window_start in time=")
			}
			if zone := lint.ForeignZone(f); zone != "" && fixed && t.Every%(24*time.Hour) == 0 && w.AST.Arg("zone") == nil && !b.Step.SQL {
				s.Diags.AddAtText(lang.CodeType, v, "the days of this window begin in UTC, but the file's timestamps are in time zone %s", zone).
					WithHint("add zone=%q to @window to use that time zone, or zone=\"UTC\" to use UTC", zone)
			}
		}
		t.Times = append(t.Times, plan.Time{Column: v.Text, MaxLag: lag})
	}
}

// isWindowEnd reports whether an output column of b is the window_end of a tumbling window, or a copy of it.
func isWindowEnd(b *graph.Block, column string) bool {
	if st := b.Step; st != nil && st.Timed != nil && st.Timed.Window != "" {
		return st.Timed.Window == plan.Tumbling && column == plan.WindowEnd
	}
	from, copied := timeColumnOrigin(b, column)
	return copied && slices.ContainsFunc(b.Inputs, func(st *graph.Stream) bool { return isWindowEnd(st.Block, from) })
}

// traceTimeColumn follows a time column upstream from a block's output to the block that produces it. It returns how
// far the column can lag behind the block's watermark.
func (s *scenario) traceTimeColumn(b *graph.Block, column string, w *graph.Window, at lang.Value) (lag time.Duration) {
	if !b.IsStreaming() || b.Kind == plan.KindStep && b.Step == nil {
		return 0
	}
	if b.Step != nil && b.Step.Timed != nil && b.Step.Timed.BuffersRows() {
		lag, ok := maxHoldTime(b.Step, column)
		if !ok {
			s.Diags.AddAtText(lang.CodeStreaming, at, "cannot determine how long values of %q can be delayed by step %s", column, b.Name).
				WithHint("use that step's window_end, or the column in its time=")
		}
		return lag
	}
	from, copied := timeColumnOrigin(b, column)
	if !copied {
		s.setEventTime(b, column, w, at)
		return 0
	}
	for _, st := range b.Inputs {
		lag = max(lag, s.traceTimeColumn(st.Block, from, w, at))
	}
	return lag
}

// maxHoldTime returns how long a step may hold back a row, measured from the row's timestamp in the given output
// column. known is false if the delay has no upper bound for that column.
func maxHoldTime(st *plan.Step, column string) (lag time.Duration, known bool) {
	t := st.Timed
	isTimeColumn := func(input int, column string) bool { return input < len(t.Times) && t.Times[input].Column == column }
	if t.Ordered {
		return 0, isTimeColumn(0, column)
	}
	if t.Within != nil {
		if i := slices.IndexFunc(st.Exprs, func(e plan.Named) bool { return e.Name == column }); i >= 0 {
			return max(-t.Within[0], 0), isTimeColumn(1, st.Exprs[i].Expr) && st.JoinKind == "inner"
		}
		return max(t.Within[1], 0) + t.ExpiryStep() + 1, isTimeColumn(0, column)
	}
	lag = t.Size
	if t.Zone != "" {
		lag += 2 * time.Hour // When the clocks change, a local day can be longer than 24 hours.
	}
	if hasWindowColumns := len(st.By) == 0 || t.AddsWindowColumns; hasWindowColumns && column == plan.WindowEnd {
		return 0, true
	} else if hasWindowColumns && column == plan.WindowStart {
		return lag, t.Window != plan.Session
	}
	return lag, len(st.By) > 0 && isTimeColumn(0, column)
}

// timeColumnOrigin reports whether an output column of a step is a copy of an input time column, and returns the
// name of that input column.
func timeColumnOrigin(b *graph.Block, column string) (from string, ok bool) {
	st := b.Step
	if st == nil || b.InSchema == nil || b.IsPort() && b.Inputs[0].Port == "rejected" {
		return "", false
	}
	if b.BuildsRowsInGo() {
		return column, st.Timed != nil && len(st.Timed.Times) > 0 && st.Timed.Times[0].Column == column
	}
	if i := slices.IndexFunc(st.Exprs, func(e plan.Named) bool { return e.Name == column }); i >= 0 {
		column = st.Exprs[i].Expr
		if b.Right != nil {
			return "", false
		}
	}
	f := b.InSchema.Field(column)
	return column, f != nil && f.Type == "time"
}

// setEventTime makes a source track a column as its event time. producer is the block that creates the column, which
// is either the source or a step downstream of it.
func (s *scenario) setEventTime(producer *graph.Block, column string, w *graph.Window, at lang.Value) {
	source := producer
	for source.Step != nil && len(source.Inputs) == 1 && source.Step.Timed == nil && source.Right == nil && !source.IsPort() {
		source = source.Inputs[0].Block
	}
	if source.Kind != plan.KindSource {
		s.Diags.AddAtText(lang.CodeStreaming, at, "%s computes event time %q after %s, where rows can no longer be attributed to their source splits", producer.Name, column, source.Name).
			WithHint("compute the column directly after its source, or use one of the source's columns")
		return
	}
	c := source.Flow.EventTime
	if c == nil {
		source.Flow.EventTime = &plan.EventTime{Block: producer.Name, Column: column, Idle: w.Idle, MaxAhead: w.Ahead, MaxJump: defaultJump(w)}
		s.setJump(source, w)
		return
	}
	if c.Block != producer.Name || c.Column != column {
		s.Diags.AddAtText(lang.CodeStreaming, at, "source %s already uses column %q of %s as its event time", source.Name, c.Column, c.Block).
			WithHint("use that column, or read the source a second time under a different name")
	}
	if c.Idle != 0 && w.Idle != 0 && c.Idle != w.Idle {
		s.Diags.AddAt(lang.CodeStreaming, w.AST, "source %s already has idle=%s", source.Name, c.Idle).WithHint("use the same value, or omit it here")
	}
	c.Idle, c.MaxAhead = cmp.Or(c.Idle, w.Idle), max(c.MaxAhead, w.Ahead)
	s.setJump(source, w)
}

// setJump applies the jump= of one of a source's windows. If none has it, the source gets their smallest default.
func (s *scenario) setJump(source *graph.Block, w *graph.Window) {
	c := source.Flow.EventTime
	switch {
	case w.Jump == nil && source.JumpArg == nil:
		c.MaxJump = min(c.MaxJump, defaultJump(w))
	case w.Jump == nil:
	case source.JumpArg != nil && c.MaxJump != *w.Jump:
		s.Diags.AddAt(lang.CodeStreaming, w.AST, "source %s already has jump=%s", source.Name, source.JumpArg.Value.Text).WithHint("use the same value, or omit it here")
	default:
		c.MaxJump, source.JumpArg = *w.Jump, w.AST.Arg("jump")
	}
}

// checkEarlyResults checks that each result of a window with early=true replaces the previous one in every sink.
func (s *scenario) checkEarlyResults(aggregate *graph.Block) {
	identifies := slices.Concat(aggregate.Step.Key, []string{plan.WindowStart, plan.WindowEnd})
	var changes func(b *graph.Block, column string) bool
	changes = func(b *graph.Block, column string) bool {
		if b == aggregate {
			return !slices.Contains(identifies, column)
		}
		return b != nil && slices.ContainsFunc(b.FromFields[column], func(r graph.Ref) bool { return changes(s.ByName[r.Block], r.Field) })
	}
	for queue := []*graph.Block{aggregate}; len(queue) > 0; queue = queue[1:] {
		for _, r := range queue[0].Output.Readers {
			switch {
			case r.When != "" || r.IsOtherwise || !r.Upserts() && !r.Properties().PassesUpdates:
				s.StreamingError(r, "%s emits early results, but %s %q would not replace them with the later ones", aggregate.Name, r.Kind, r.Name).
					WithHint("write the results to a sink with mode=upsert, without filtering, joining, uniting or grouping them")
			case !r.Upserts():
				queue = append(queue, r)
			case slices.ContainsFunc(strings.Split(r.Connector.Options["key"], ","), func(column string) bool { return changes(queue[0], column) }):
				s.StreamingError(r, "the key of sink %q changes between the results of one window, so the early results would stay", r.Name).
					WithHint("use window_start and the keys of %s in key=", aggregate.Name)
			}
		}
	}
}
