package jobs

import (
	"context"
	"fmt"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/internal/feature"
)

// CancelMany implements JobService. One log entry cancels all the jobs, so none of them can start in the place of
// another. It omits arrays, because each of them could make the entry arbitrarily expensive.
func (s *server) CancelMany(ctx context.Context, req *v1.CancelManyJobsRequest) (*v1.CancelManyJobsResponse, error) {
	v, who, err := s.viewAndCaller(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	live, _, err := s.briefs.read(ctx, s.h.Barn, v, req.GetIds()...)
	if err != nil {
		return nil, err
	}
	out := &v1.CancelManyJobsResponse{}
	var ids []uint64
	for _, id := range req.GetIds() {
		if j, ok := live.Get(id); ok && !j.isArray && who.canSeeJob(j.owner.Value().herd, id) && j.owner.Value().allows(who.user) {
			ids = append(ids, id)
		} else {
			out.Remaining = append(out.Remaining, id)
		}
	}
	if len(ids) == 0 {
		return out, nil
	}
	return out, s.h.ProposeAs(ctx, who.principal, cmdCancel, ids, req.GetRequestId(), nil)
}

// cancelAll applies cmdCancel. It skips the jobs that have moved to the ledger.
func cancelAll(tx *barn.Tx, m barn.Meta, control lifecycle.Control, ids []uint64) error {
	defer tx.Audit(map[string]string{"job": strings.Trim(fmt.Sprint(ids), "[]"), "run": ""}) // replaces the details of the last job
	for _, id := range ids {
		r, queued, err := records.Get(tx, key(id))
		if err != nil {
			return err
		} else if !queued {
			continue
		}
		cancelled, err := r.cancelUnplaced(tx, m)
		if err == nil && !cancelled {
			err = change{Action: "cancel", ID: id}.applyTo(tx, m, control, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// cancelUnplaced cancels a single job whose run has never been placed, as most jobs of a long queue are. The result is
// that of change.apply, which would decode and store the record twice.
func (r *record) cancelUnplaced(tx *barn.Tx, m barn.Meta) (cancelled bool, err error) {
	if r.isArray() || r.Waiting != 1 || !tx.Has(feature.SlurmSites) { // Release 0.4 emits the events in another order.
		return false, nil
	}
	t, ok, err := activeTasks.Get(tx, key(r.ID, r.ID))
	if err != nil || !ok {
		return false, err
	}
	status, err := lifecycle.CancelUnplaced(tx, m, t.Run)
	if err != nil || status == nil {
		return false, err
	}
	tx.Audit(map[string]string{"action": "cancel"})
	return true, r.taskChanged(tx, status, t, t.withRunStatus(status))
}
