package engine

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// clock is the column of a block that has the event time of a source.
type clock struct {
	*plan.EventTime
	column  int
	windows []window // behind the block
}

// window is what decides whether a row is late for a step.
type window struct {
	*plan.Timed
	panes *operator.Panes
}

func newClock(p *plan.Plan, t *plan.EventTime, fields []plan.Field) (*clock, error) {
	c := &clock{EventTime: t, column: plan.FieldIndex(fields, t.Column)}
	behind := map[string]bool{t.Block: true}
	for i := range p.Blocks { // in topological order
		b := &p.Blocks[i]
		if !slices.ContainsFunc(p.Edges, func(e plan.Edge) bool { return e.To == b.Name && behind[e.From] }) {
			continue
		}
		if behind[b.Name] = b.Step == nil || b.Step.Timed == nil || !b.Step.Timed.Holds(); behind[b.Name] || b.Step.Timed.Window == "" || len(b.Step.Timed.Times) == 0 {
			continue
		}
		panes, err := operator.NewPanes(b.Step.Timed)
		if err != nil {
			return nil, err
		}
		c.windows = append(c.windows, window{b.Step.Timed, panes})
	}
	return c, nil
}

// makesLate reports whether a time is late for some window at one watermark, and was not at an earlier one.
func (c *clock) makesLate(t, earlier, now int64) bool {
	for _, w := range c.windows {
		if t >= operator.Earlier(now, w.Lateness) {
			continue
		}
		closes := t + int64(w.Size)
		if w.Window != plan.Session {
			closes = w.panes.End(t)
		}
		if closes <= operator.Earlier(now, w.Lateness) && closes > operator.Earlier(earlier, w.Lateness) {
			return true
		}
	}
	return false
}

// watermark is the time of a split.
type watermark struct {
	Time int64 `json:"time"`
	// Far is the time of a row that was further ahead than jump= allows. It counts when another row confirms it.
	Far *int64 `json:"far,omitempty"`
}

// take notes the time of a row. Among ordered rows, only the next one can confirm a far one.
func (w *watermark) take(t int64, jump time.Duration, ordered bool) {
	near := func(t int64) bool { return operator.Earlier(t, jump) <= w.Time }
	switch {
	case jump == 0 || near(t):
		if w.Time = max(w.Time, t); ordered {
			w.Far = nil
		}
	case w.Far == nil:
		w.Far = new(t)
	default:
		w.Time, w.Far = max(w.Time, min(*w.Far, t)), new(max(*w.Far, t))
	}
	if w.Far != nil && near(*w.Far) {
		w.Time, w.Far = max(w.Time, *w.Far), nil
	}
}

// greatest is Time with the row that nothing has confirmed.
func (w *watermark) greatest() int64 {
	if w.Far != nil {
		return *w.Far
	}
	return w.Time
}

// release lets the time of unordered rows count.
func (x *split) release() {
	if x.held != nil {
		x.watermark, x.held = *x.held, nil
	}
}

// leader is the row that has moved the watermark of a split last.
type leader struct {
	before int64  // the watermark without it
	source string // where it is
	file   string
	offset int64
	late   int // rows that only it has made late
}

const (
	// suspectAfter is how many rows one row must make late for a warning, and warnEvery how often a split has one at most.
	suspectAfter = 3
	warnEvery    = time.Minute
)

// clock notes the greatest time of the split at hand, and gives each row the time that its split had before it. So whether a
// row is late depends on its split alone, and not on how the splits were read.
func (in *inst) clock(rows *vector.Batch) (*vector.Batch, error) {
	if err := in.InOrder(); err != nil {
		return nil, err
	}
	c, x, ordered := in.b.clock, in.w.split, !in.w.unordered
	moving := &x.watermark
	if ordered {
		x.release()
	} else {
		x.held = cmp.Or(x.held, new(x.watermark))
		moving = x.held
	}
	rows = in.timed.Load(rows, []int{c.column})
	times, limit := rows.Cols[c.column], time.Now().Add(c.Ahead).UnixNano()
	records := rows.Len
	if rows.Index != nil {
		records = int(slices.Max(rows.Index)) + 1
	}
	in.marks = vector.Sized(in.marks, records)
	leads := -1 // the leader, if it is one of these rows
	for row, before := 0, -1; row < rows.Len; row++ {
		record, mark := row, x.Time
		switch t, ok := operator.Nanos(times, row); {
		case !ok:
		case t > limit:
			mark = operator.Ahead
		default:
			if moving.take(t, c.Jump, ordered); x.Time > mark {
				leads, x.leader.before, x.leader.late = row, mark, 0
			} else if t < mark && x.leader.late < suspectAfter && c.makesLate(t, x.leader.before, mark) {
				in.locateLeader(rows, leads)
				in.blameLeader()
			}
		}
		if rows.Index != nil {
			record = int(rows.Index[row])
		}
		if record != before {
			in.marks[record], before = mark, record
		}
	}
	in.locateLeader(rows, leads)
	in.marked, in.markedFrom = vector.Batch{Cols: rows.Cols, Len: rows.Len, Index: rows.Index, From: &in.markedFrom}, *rows.From
	in.markedFrom.Marks = in.marks
	return &in.marked, nil
}

// locateLeader notes where a row is while that is still known. It does nothing for the row -1.
func (in *inst) locateLeader(rows *vector.Batch, row int) {
	if l := &in.w.split.leader; row >= 0 {
		l.source = rows.From.Source
		l.file, l.offset = in.w.r.files.find(l.source, rows.Origin(row).Offset)
	}
}

// blameLeader counts a row that the leader has made late. The warning names the leader, which no dead letter does.
func (in *inst) blameLeader() {
	x, r := in.w.split, in.w.r
	if x.leader.late++; x.leader.late < suspectAfter || x.leader.source == "" || time.Since(x.warned) < warnEvery {
		return
	}
	x.warned = time.Now()
	r.job.Env.Ctx.Log().Warn("one row is ahead of the rows after it, and makes them late; jump= of @window bounds how far one row moves the time",
		"source", x.leader.source, "row", fmt.Sprintf("%s at offset %d", cmp.Or(x.leader.file, x.name), x.leader.offset),
		"column", in.b.clock.Column, "value", timeOf(x.Time).Format(time.RFC3339Nano))
}
