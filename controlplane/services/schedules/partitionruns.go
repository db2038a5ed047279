package schedules

import (
	"context"
	"fmt"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

// A schedule runs one partition at a time, oldest first. Backfills have their own limit beside that, so that they do not delay
// new partitions.

// maxSubmissionsPerTurn keeps a schedule whose submissions are all rejected from delaying the others.
const maxSubmissionsPerTurn = 32

// runPartitions submits the partitions that can run, and returns the schedule's unfinished runs. The caller must hold mu.
func (m *Manager) runPartitions(ctx context.Context, v barn.View, g *triggerGraph, s *Schedule) (runs []string, _ error) {
	unfinished, err := unfinishedPartitions.List(v, s.partitionKey(""))
	if err != nil {
		return nil, err
	}
	running := map[bool]int{} // by whether they belong to a backfill
	for _, p := range unfinished {
		if p.Running {
			runs = append(runs, p.Run)
			running[p.Parallel > 0]++
		}
	}
	submitted := 0
	for _, p := range unfinished {
		if s.state() != active || p.state() != partitionPending || running[p.Parallel > 0] >= max(p.Parallel, 1) {
			continue
		}
		if wait, err := g.startWait(s, &p); err != nil {
			return runs, err
		} else if wait.reason != "" {
			continue
		}
		if submitted++; submitted > maxSubmissionsPerTurn {
			m.wakeLead()
			break
		}
		run, err := m.runPartition(ctx, v, g, s, &p)
		if err != nil {
			return runs, err
		}
		if run != "" {
			runs = append(runs, run)
			running[p.Parallel > 0]++
		}
	}
	return runs, nil
}

// runPartition submits a partition and records that. It returns "" if the submission is rejected, or the schedule has stopped.
func (m *Manager) runPartition(ctx context.Context, v barn.View, g *triggerGraph, s *Schedule, p *partitionRecord) (run string, _ error) {
	if err := m.cfg.Authorize(v, s.Owner, s.Herd); isAuthError(err) {
		return "", m.record(ctx, CmdStop, s, cause(err), s.Progress)
	} else if err != nil {
		return "", err
	}
	interval, err := g.interval(*s.Partitioned, p.Name)
	if err != nil {
		return "", err
	}
	req := s.request(interval.End)
	req.Params[plan.ParamPartition] = p.Name
	req.RequestId = fmt.Sprintf("schedule %s/%s %s after %d", s.Herd, s.Name, p.Name, p.Attempt)
	start := &partitionStart{Partition: p.Name, Time: interval.End, Attempt: p.Attempt, Seen: v.Index()}
	switch r, err := m.submitOrAdopt(ctx, v, s, req); {
	case isRejection(err):
		start.Failure = "its run was rejected: " + cause(err)
	case err != nil:
		return "", err
	default:
		if err := m.describeRun(ctx, s, r.Id, start); err != nil {
			return "", err
		}
	}
	return start.Run, m.propose(ctx, Principal, CmdUpdatePartitions, "", partitionUpdate{Herd: s.Herd, Name: s.Name, Started: start}, new(int))
}

// describeRun takes the facts of a run from its record, because an earlier leader may have submitted it.
func (m *Manager) describeRun(ctx context.Context, s *Schedule, id string, start *partitionStart) error {
	v, err := m.view(ctx)
	if err != nil {
		return err
	}
	start.Run = id
	value, exists := v.Get(model.SpecPrefix + id)
	if !exists {
		return nil
	}
	spec, err := barn.Decode[model.Spec](model.SpecPrefix+id, value)
	if isAdopted := value.Created <= start.Seen; isAdopted {
		start.Bundle = spec.BundleDigest
	} else {
		start.Bundle = s.Bundle // The run may have a copy with the catalog's marks.
	}
	start.Seen = value.Created
	return err
}
