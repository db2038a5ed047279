package window

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/vector"
)

// maxHistory limits the distance of lag in event time, because each new row of a key rewrites the key's history.
const maxHistory = 1000

// checkEventTime makes a step with @window process its rows in event time order.
func checkEventTime(c *operator.Call, ttl *lang.Arg) {
	switch by := c.Step.By; {
	case c.Window == nil:
		c.RefuseTTL(ttl, "@window(time=…)")
	case len(by) == 0 || plan.FieldIndex(c.In, by[0]) < 0 || c.Step.MaxRank > 0:
		c.InTimeOrder(ttl)
		c.Diags.AddAt(lang.CodeValue, c.Head, "with @window, the rows must be in ascending order of event time, without max_rank=").
			WithHint("start by= with the column in time=")
	default:
		c.InTimeOrder(ttl, by[0])
	}
}

// checkHistory records how many earlier rows a call needs in event time.
func checkHistory(c *operator.Call, v lang.Value, f *function) {
	distance := &expr.Node{Op: expr.OpConst, Int: 1}
	if len(f.args) > 1 {
		distance = f.args[1]
	}
	switch t := c.Step.Timed; {
	case t == nil:
	case f.name != "lag":
		c.ErrorAt(lang.CodeStreaming, v, "%s is not supported with @window", f.name).WithHint("use lag, or remove @window for incremental results")
	case distance.Op != expr.OpConst || distance.Int < 0 || distance.Int > maxHistory:
		c.ErrorAt(lang.CodeStreaming, v, "on a stream, the distance of lag must be a constant from 0 to %d", maxHistory).WithHint("write lag(amount, 2)")
	default:
		t.History = max(t.History, int(distance.Int))
	}
}

// timedWindow computes lag in event time. It puts the history of each key before the key's released rows, and then
// computes the functions as the blocking step does.
type timedWindow struct {
	*operator.Keyed
	task  *task
	queue *operator.TimeQueue

	rows      vector.Batch     // histories and released rows, by key
	entries   []operator.Entry // the number and time of each of rows
	ends      []int32          // the end of each partition of rows
	positions []int32          // the index in rows of each released row

	sorter         vector.Sorter
	result         vector.Batch
	cells, history []byte
}

func newTimedWindow(w *window) (*timedWindow, error) {
	k, err := operator.NewKeyed(w.setup)
	if err != nil {
		return nil, err
	}
	keys, err := operator.Columns(w.Fields, k.Block.Step.Key...)
	t := &timedWindow{Keyed: k, task: w.newTask()}
	t.queue = operator.NewTimeQueue(k, operator.QueueConfig{Keys: [][]int{keys}, Ties: w.Keys[w.groupKeys:], Release: t.release})
	return t, err
}

// Use implements operator.Operator.
func (t *timedWindow) Use([]bool) [][]bool { return [][]bool{operator.AllColumns(t.In(0))} }

// Worker implements operator.Operator.
func (t *timedWindow) Worker(int, int) operator.Push {
	return t.InOrder(t.task.validating(t.queue.Push))
}

func (t *timedWindow) release(r *operator.Released, out operator.Output) error {
	in, keys := &r.Rows[0], t.task.Keys[:t.task.groupKeys]
	state.ResetBatch(&t.rows, len(in.Cols))
	t.entries, t.ends, t.positions = t.entries[:0], t.ends[:0], vector.Sized(t.positions, in.Len)
	for rows := t.sorter.Sort(nil, in, keys); len(rows) > 0; {
		n := 1
		for n < len(rows) && vector.Compare(keys, in, int(rows[0]), in, int(rows[n])) == 0 {
			n++
		}
		t.addKey(r, rows[:n])
		rows = rows[n:]
	}
	if err := t.task.run(out.Context(), &t.rows, t.ends); err != nil {
		return err
	}
	t.result.Pick(&t.task.result, t.positions, nil)
	out.SetOrigins(&t.result, out.Position(in.Len))
	return out.Emit(&t.result)
}

// addKey appends the history and the released rows of one key to t.rows, and stores the last of them as the new history.
func (t *timedWindow) addKey(r *operator.Released, rows []int32) {
	start := t.rows.Len
	for list := t.queue.History(0, int(rows[0])); len(list) > 0; t.rows.Len++ {
		var e operator.Entry
		e, list = operator.NextEntry(list)
		state.ReadCells(t.rows.Cols, e.Cells)
		t.entries = append(t.entries, operator.Entry{Number: e.Number, Time: e.Time})
	}
	for _, row := range rows {
		at := len(t.entries)
		if at > start && t.queue.Expired(t.entries[at-1].Time, r.Times[row]) {
			t.ends, start = append(t.ends, int32(at)), at
		}
		t.positions[row] = int32(at)
		t.entries = append(t.entries, operator.Entry{Number: r.Numbers[row], Time: r.Times[row]})
	}
	t.rows.Append(&r.Rows[0], rows)
	end := t.rows.Len
	t.ends, t.history = append(t.ends, int32(end)), t.history[:0]
	for row := max(start, end-t.Timed.History); row < end; row++ {
		e := t.entries[row]
		t.cells = state.AppendCells(t.cells[:0], t.rows.Cols, row)
		e.Cells = t.cells
		t.history = e.Append(t.history)
	}
	t.queue.SetHistory(t.history, t.entries[end-1].Time)
}
