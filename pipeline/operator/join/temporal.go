package join

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/connector/wire"
)

// checkTemporal makes a join with asof= and @window process its rows in event time order.
func checkTemporal(c *operator.Call, asOf lang.Value, q *inequality, pair []plan.Field) {
	var times []string
	switch {
	case q.atLeast || q.left.Op != expr.OpField || q.right.Op != expr.OpField:
		c.ErrorAt(lang.CodeStreaming, asOf, "a temporal join must compare two time columns, and look back from the left one").WithHint(`write asof="at >= valid_from"`)
	case c.Step.Where != "":
		c.ErrorAt(lang.CodeStreaming, asOf, "a temporal join does not support where=, because it keeps only one version of each key").WithHint("add a filter step before or after the join")
	case c.Head.Arg("refresh") != nil:
		c.ErrorAt(lang.CodeStreaming, asOf, "a temporal join does not support refresh=").WithHint("remove refresh=, or remove @window if the right side is bounded")
	default:
		times = []string{q.left.Name, c.Step.Exprs[plan.FieldIndex(pair, q.right.Name)-len(c.In)].Expr}
	}
	c.InTimeOrder(c.Head.Arg("ttl"), times...)
}

// temporalJoin joins each left row with the version of its key that was valid at the row's time. Both sides pass
// through one queue, so the history of a key is just its current version.
type temporalJoin struct {
	*timedJoin
	queue       *operator.TimeQueue
	versionTime int // the right side's event time column
	operation   int // the right side's operation column, or -1

	late, lefts, versions []int32
	cells                 []byte
}

func newTemporalJoin(t *timedJoin) (*temporalJoin, error) {
	if len(t.Timed.Times) != 2 || !t.p.onlyAsOf {
		return nil, errs.E(errs.Invalid, "read asof", "a temporal join needs two time columns and one inequality")
	}
	j := &temporalJoin{timedJoin: t, versionTime: plan.FieldIndex(t.In(1), t.Timed.Times[1].Column), operation: -1}
	if t.Timed.Operation != "" {
		columns, err := operator.Columns(t.In(1), t.Timed.Operation)
		if err != nil {
			return nil, err
		}
		j.operation = columns[0]
	}
	j.queue = operator.NewTimeQueue(t.Keyed, operator.QueueConfig{
		Keys: [][]int{t.p.left.keys, t.p.right.keys}, RightFirst: !t.p.inequalities[0].strict, Release: j.release,
	})
	return j, nil
}

// Worker implements operator.Operator.
func (j *temporalJoin) Worker(_, input int) operator.Push {
	if input == 1 {
		return j.InOrder(j.addVersions)
	}
	return j.InOrder(j.queue.Push)
}

func (j *temporalJoin) deleteTime(right *vector.Batch, row int) (at time.Time, isDelete bool) {
	if j.operation < 0 {
		return at, false
	}
	return wire.ParseDelete(right.Cols[j.operation].String(row))
}

func (j *temporalJoin) isDelete(right *vector.Batch, row int) bool {
	_, ok := j.deleteTime(right, row)
	return ok
}

// addVersions queues right rows. A late version is reported, because some rows may have missed it. It is also
// applied, or all later rows of its key would miss it too.
func (j *temporalJoin) addVersions(in *vector.Batch, out operator.Output) error {
	j.late = j.late[:0]
	j.Admit = func(_ *operator.AcceptedRows, row int, _, _ int64) (bool, error) {
		if !j.isDelete(in, row) {
			j.late = append(j.late, int32(row))
		}
		return true, nil
	}
	accepted, err := j.queue.Accept(in, 1, out)
	j.Admit = nil
	if err != nil {
		return err
	}
	for _, row := range j.p.right.matchableRows(&j.matchable, accepted.Rows) {
		t := accepted.Times[row]
		// The time column of a delete says when its version began. If the time of its commit is unknown, the clock stands
		// in for it. A watermark would end the version too early whenever the left side has a backlog.
		if at, isDelete := j.deleteTime(accepted.Rows, int(row)); isDelete {
			if at.IsZero() {
				at = time.Now()
			}
			t = max(t, at.UnixNano())
		}
		j.queue.Add(accepted.Rows, 1, int(row), t)
	}
	if len(j.late) == 0 {
		return nil
	}
	return out.Late(in, j.late)
}

func (j *temporalJoin) release(r *operator.Released, out operator.Output) error {
	j.clearLoaded(0)
	j.clearLoaded(1)
	j.lefts, j.versions = j.lefts[:0], j.versions[:0]
	matchable := j.p.left.matchableRows(&j.matchable, &r.Rows[0])
	for row, input := range r.Inputs {
		canMatch := len(matchable) > 0 && int(matchable[0]) == row
		if canMatch {
			matchable = matchable[1:]
		}
		if input == 1 {
			j.applyVersion(r, row)
			continue
		}
		version := int32(-1)
		if current, ok := j.currentVersion(0, row); ok && canMatch && !j.queue.Expired(current.Time, r.Times[row]) {
			version = j.load(1, current.Cells)
		}
		j.lefts, j.versions = append(j.lefts, int32(row)), append(j.versions, version)
	}
	if len(j.lefts) == 0 {
		return nil
	}
	j.loaded[0].Append(&r.Rows[0], j.lefts)
	for _, v := range j.loaded[0].Cols { // The queue's padding must not make a column look nullable.
		if !slices.Contains(v.Null, true) {
			v.Null = v.Null[:0]
		}
	}
	return j.p.joinSingle(&operator.Progress{Batch: j.loadedLefts(out)}, &j.loaded[1], matches{numbers: j.versions}, out)
}

func (j *temporalJoin) currentVersion(input, row int) (e operator.Entry, ok bool) {
	history := j.queue.History(input, row)
	if len(history) > 0 {
		e, _ = operator.NextEntry(history)
	}
	return e, len(history) > 0
}

// applyVersion makes a released right row the current version of its key, or ends the version that the row deletes.
func (j *temporalJoin) applyVersion(r *operator.Released, row int) {
	right := &r.Rows[1]
	current, exists := j.currentVersion(1, row)
	validFrom, _ := operator.Nanos(right.Cols[j.versionTime], row) // Accept has checked it.
	switch {
	case j.isDelete(right, row):
		// The key may have been inserted again, and a table may have a row for each old version.
		if exists && current.Time <= validFrom && current.Number < r.Numbers[row] {
			j.queue.SetHistory(nil, validFrom)
		}
	case !exists || current.Time <= validFrom:
		j.cells = state.AppendCells(j.cells[:0], right.Cols, row)
		j.value = operator.Entry{Number: r.Numbers[row], Time: validFrom, Cells: j.cells}.Append(j.value[:0])
		j.queue.SetHistory(j.value, validFrom)
	}
}
