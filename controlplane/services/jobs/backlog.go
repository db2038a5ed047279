package jobs

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/service"
)

// Jobs that differ in nothing that the scheduler sees start in the order of their ages. So, like the elements of an array, only
// the first ones of such a line wait as runs. The others are a record and a key, which makes a burst of submissions cheap.
const (
	fronts   service.Table[uint64] = "/job/front/"   // the jobs of a line that wait as runs, by line and id
	backlogs service.Table[uint64] = "/job/backlog/" // those behind them, by line, age and id
)

// line names the jobs that the scheduler cannot tell from r.
func (r *record) line() (string, error) {
	text, err := json.Marshal([]any{r.Spec.Herd, r.forScheduler(), r.Shares, r.Labels, r.Spec.NodeNames})
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:12]) + "/", err
}

func (r *record) backlogKey() string { return r.Line + key(uint64(r.Eligible.UnixNano()), r.ID) }

func keysUpTo(state service.Reader, prefix string, most int) (n int) {
	state.Range(prefix, func(string, barn.Value) bool {
		n++
		return n < most
	})
	return n
}

// enterLine puts a job that may start into its line.
func (r *record) enterLine(tx *barn.Tx, now time.Time) (err error) {
	if r.Line, err = r.line(); err != nil {
		return err
	}
	if r.Eligible.IsZero() {
		r.Eligible = now
	}
	if r.Behind = keysUpTo(tx, string(backlogs)+r.Line, 1) > 0 || keysUpTo(tx, string(fronts)+r.Line, scheduler.Window) == scheduler.Window; r.Behind {
		return backlogs.Put(tx, r.backlogKey(), r.ID)
	}
	return fronts.Put(tx, r.Line+key(r.ID), r.ID)
}

// leaveLine takes a job out of its line, and lets the next one take its place at the front.
func (r *record) leaveLine(tx *barn.Tx, now time.Time) (err error) {
	line, behind := r.Line, r.Behind
	if line == "" {
		return nil
	}
	backlogs.Delete(tx, r.backlogKey())
	fronts.Delete(tx, line+key(r.ID))
	if r.Line, r.Behind = "", false; behind {
		return nil
	}
	var next *record
	eachErr := backlogs.Each(tx, line, func(id uint64) bool {
		next, err = find(tx, id)
		return false
	})
	if err := errors.Join(err, eachErr); err != nil || next == nil {
		return err
	}
	backlogs.Delete(tx, next.backlogKey())
	next.Behind = false
	return errors.Join(fronts.Put(tx, line+key(next.ID), next.ID), advance(tx, now, next))
}

// lastInFront returns the run behind which the backlog of a line waits, or "".
func lastInFront(state service.Reader, line string) (string, error) {
	ids, err := fronts.List(state, line)
	if err != nil || len(ids) == 0 {
		return "", err
	}
	t, _, err := activeTasks.Get(state, key(ids[len(ids)-1], ids[len(ids)-1]))
	return t.Run, err
}
