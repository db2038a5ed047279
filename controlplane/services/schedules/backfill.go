package schedules

import (
	"cmp"
	"context"
	"strconv"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
)

// PreviewBackfill returns what Backfill would.
func (m *Manager) PreviewBackfill(ctx context.Context, req *apiv1.BackfillRequest) (*apiv1.BackfillResponse, error) {
	_, out, err := m.selectBackfill(ctx, req)
	return out, err
}

// Backfill requests a run of each partition in a range.
func (m *Manager) Backfill(ctx context.Context, principal string, req *apiv1.BackfillRequest) (*apiv1.BackfillResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	names, out, err := m.selectBackfill(ctx, req)
	if err != nil || len(names) == 0 {
		return out, err
	}
	u := partitionUpdate{Herd: req.Herd, Name: req.Name, Stale: map[string]uint64{}, Parallel: max(int(req.Parallel), 1)}
	for _, name := range names {
		u.Stale[name] = 0
	}
	err = m.propose(ctx, principal, CmdBackfill, req.RequestId, u, &out.Partitions)
	m.wakeLead()
	return out, err
}

func (m *Manager) selectBackfill(ctx context.Context, req *apiv1.BackfillRequest) (names []string, _ *apiv1.BackfillResponse, _ error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, nil, err
	}
	s, err := readPartitioned(v, "backfill", req.Herd, req.Name)
	if err != nil {
		return nil, nil, err
	}
	if req.OnlyFailed || req.OnlyStale {
		names, err = partitionsToRepair(v, &s, req)
	} else {
		names, err = backfillRange(s.Partitioned, req.From, req.To, m.cfg.Clock.Now())
	}
	if err != nil || len(names) == 0 {
		return nil, &apiv1.BackfillResponse{}, err
	}
	return names, &apiv1.BackfillResponse{Partitions: int32(len(names)), First: names[0], Last: names[len(names)-1], InOrder: s.Reads.InOrder}, nil
}

func partitionsToRepair(r barn.Reader, s *Schedule, req *apiv1.BackfillRequest) (names []string, _ error) {
	isSelected := map[string]bool{partitionFailed: req.OnlyFailed, partitionStale: req.OnlyStale}
	unfinished, err := selectPartitions(r, s, &apiv1.ListSchedulePartitionsRequest{From: req.From, To: req.To, Unfinished: true})
	for _, p := range unfinished {
		if isSelected[p.state()] && len(names) < maxStalePerCommand {
			names = append(names, p.Name)
		}
	}
	return names, err
}

// backfillRange returns the names of the partitions from one to another, which must all have ended.
func backfillRange(partitioning *plan.Partitioning, from, to string, now time.Time) (names []string, _ error) {
	const op = "backfill"
	calendar, first, last, err := parseRange(op, partitioning, from, to)
	if err != nil {
		return nil, err
	}
	switch latest := calendar.Previous(calendar.At(now)); {
	case from == "" || to == "":
		return nil, errs.E(errs.Invalid, op, "the range lacks an end").WithHint("name the first and the last partition, or ask for those that have failed")
	case first.Name < calendar.First.Name:
		return nil, errs.E(errs.Invalid, op, "%s is before the first partition, %s", first.Name, calendar.First.Name).WithField("from").
			WithHint("name a later one, or change since= and deploy the pipeline again")
	case last.Name < first.Name:
		return nil, errs.E(errs.Invalid, op, "%s is before %s", last.Name, first.Name).WithField("to").WithHint("swap the two")
	case last.Name > latest.Name:
		return nil, errs.E(errs.Invalid, op, "partition %s has not ended", last.Name).WithField("to").
			WithHint("the latest that has ended is %s; to load a partition early, pass its name to `runink run` with --param partition=NAME", latest.Name)
	}
	for p := range calendar.Overlapping(first.Start, last.End) {
		if names = append(names, p.Name); len(names) > maxStalePerCommand {
			return nil, errs.E(errs.Invalid, op, "the range has more than %d partitions", maxStalePerCommand).WithField("to").
				WithHint("end with %s, and backfill the rest separately", names[maxStalePerCommand-1])
		}
	}
	return names, nil
}

// StopBackfill withdraws the requests of backfills whose runs have not started.
func (m *Manager) StopBackfill(ctx context.Context, principal string, req *apiv1.StopBackfillRequest) (*apiv1.StopBackfillResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	if !v.Has(feature.BackfillRequests) {
		return nil, feature.BackfillRequests.Missing("stopping a backfill")
	}
	var result stoppedBackfill
	err = m.propose(ctx, principal, CmdStopBackfill, req.RequestId, change{Herd: req.Herd, Name: req.Name}, &result)
	m.wakeLead() // Other schedules may have been waiting for these partitions.
	return &apiv1.StopBackfillResponse{Withdrawn: result.Withdrawn, Running: result.Running, Pending: result.Pending}, err
}

// stoppedBackfill counts partitions as apiv1.StopBackfillResponse does.
type stoppedBackfill struct {
	Withdrawn int32 `json:"withdrawn,omitempty"`
	Running   int32 `json:"running,omitempty"`
	Pending   int32 `json:"pending,omitempty"`
}

func stopBackfill(tx *barn.Tx, _ barn.Meta, c change) (result stoppedBackfill, _ error) {
	s, err := readPartitioned(tx, "stop backfill", c.Herd, c.Name)
	if err != nil {
		return result, err
	}
	unfinished, err := unfinishedPartitions.List(tx, s.partitionKey(""))
	for _, listed := range unfinished {
		err = cmp.Or(err, s.editPartition(tx, listed.Name, func(p *partitionRecord) {
			isRequested := p.Requested > p.Seen
			p.Requested = 0
			switch state := p.state(); {
			case state == partitionRunning:
				result.Running++
			case state == partitionPending:
				result.Pending++
				p.Parallel = 0
			case isRequested:
				result.Withdrawn++
			}
		}))
	}
	tx.Audit(map[string]string{"schedule": s.Name, "herd": s.Herd, "withdrawn": strconv.Itoa(int(result.Withdrawn))})
	return result, cmp.Or(err, store(tx, &s))
}
