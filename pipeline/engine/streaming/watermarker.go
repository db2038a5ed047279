package streaming

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// Watermarker tags the rows of a block with their watermarks. Each worker needs its own.
type Watermarker struct {
	clock *EventClock
	names *files.NameTable
	log   *slog.Logger

	timed, marked vector.Batch
	markedFrom    vector.Origins
	marks         []int64
}

// NewWatermarker returns a Watermarker. It uses names to locate the rows that it warns about.
func NewWatermarker(clock *EventClock, names *files.NameTable, log *slog.Logger) *Watermarker {
	return &Watermarker{clock: clock, names: names, log: log}
}

// leadingRow is the row that most recently advanced a split's watermark.
type leadingRow struct {
	previousMark int64  // the watermark before this row
	source       string // source, file and offset locate the row
	file         string
	offset       int64
	lateRows     int // rows that are late only because of this row
}

const (
	// A warning is logged once a single row has made lateRowsBeforeWarning rows late, and at most once per
	// warnInterval for each split.
	lateRowsBeforeWarning = 3
	warnInterval          = time.Minute
)

// Assign advances the watermark of split x, and tags each row with the watermark that its split
// had just before that row. Whether a row is late therefore depends only on its own split, and not on how the reads
// of different splits were interleaved. The batches of a split must be passed in order, one at a time.
func (m *Watermarker) Assign(rows *vector.Batch, x *Split, ordered bool) *vector.Batch {
	c := m.clock
	target := &x.watermark
	if ordered {
		x.applyPendingWatermark()
	} else {
		x.pendingWatermark = cmp.Or(x.pendingWatermark, new(x.watermark))
		target = x.pendingWatermark
	}
	rows = m.timed.Load(rows, []int{c.column})
	times, limit := rows.Cols[c.column], time.Now().Add(c.MaxAhead).UnixNano()
	records := rows.Len
	if rows.Index != nil {
		records = int(slices.Max(rows.Index)) + 1
	}
	m.marks = vector.Sized(m.marks, records)
	leading := -1 // index of the leading row, if it is in this batch
	for row, previousRecord := 0, -1; row < rows.Len; row++ {
		record, mark := row, x.Time
		switch t, ok := operator.Nanos(times, row); {
		case !ok:
		case t > limit:
			mark = operator.FutureMark
		default:
			target.observe(t, c.MaxJump, ordered)
			if x.Time > mark {
				leading, x.leading.previousMark, x.leading.lateRows = row, mark, 0
			} else if t < mark && x.leading.lateRows < lateRowsBeforeWarning && c.makesLate(t, x.leading.previousMark, mark) {
				m.locateLeadingRow(x, rows, leading)
				m.countLateRow(x)
			}
		}
		if rows.Index != nil {
			record = int(rows.Index[row])
		}
		if record != previousRecord {
			m.marks[record], previousRecord = mark, record
		}
	}
	m.locateLeadingRow(x, rows, leading)
	m.marked, m.markedFrom = vector.Batch{Cols: rows.Cols, Len: rows.Len, Index: rows.Index, From: &m.markedFrom}, *rows.From
	m.markedFrom.Marks = m.marks
	return &m.marked
}

// locateLeadingRow records the file and offset of the leading row while they are still known. It does nothing if row
// is -1.
func (m *Watermarker) locateLeadingRow(x *Split, rows *vector.Batch, row int) {
	if l := &x.leading; row >= 0 {
		l.source = rows.From.Source
		l.file, l.offset = m.names.Find(l.source, rows.Origin(row).Offset)
	}
}

// countLateRow counts a row that the leading row has made late, and may log a warning. The warning gives the
// location of the leading row. Users could not find that row otherwise, because it was not rejected and so has no
// dead letter.
func (m *Watermarker) countLateRow(x *Split) {
	x.leading.lateRows++
	if x.leading.lateRows < lateRowsBeforeWarning || x.leading.source == "" || time.Since(x.warnedAt) < warnInterval {
		return
	}
	x.warnedAt = time.Now()
	m.log.Warn("one row is ahead of the rows after it and makes them late; lower jump= in @window to limit how far one row can advance the watermark",
		"source", x.leading.source, "row", fmt.Sprintf("%s at offset %d", cmp.Or(x.leading.file, x.name), x.leading.offset),
		"column", m.clock.Column, "value", timeOf(x.Time).Format(time.RFC3339Nano))
}
