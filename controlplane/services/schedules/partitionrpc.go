package schedules

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const maxListedPartitions = 10_000

func readPartitioned(r barn.Reader, op, herd, name string) (Schedule, error) {
	s, err := Read(r, op, herd, name)
	if err == nil && s.Partitioned == nil {
		err = errs.E(errs.Invalid, op, "pipeline %s has no partitions", name).WithField("name").
			WithHint(`add @partitioned(by=day, since="2026-03-01") above Scenario:, and add the schedule again`)
	}
	return s, err
}

// Backfill makes a range of partitions stale.
func (m *Manager) Backfill(ctx context.Context, principal string, req *apiv1.BackfillRequest) (*apiv1.BackfillResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	s, err := readPartitioned(v, "backfill", req.Herd, req.Name)
	if err != nil {
		return nil, err
	}
	var names []string
	if req.OnlyFailed {
		names, err = failedPartitions(v, &s, req)
	} else {
		names, err = backfillRange(s.Partitioned, req.From, req.To, m.cfg.Clock.Now())
	}
	if err != nil || len(names) == 0 {
		return &apiv1.BackfillResponse{}, err
	}
	u := partitionUpdate{Herd: s.Herd, Name: s.Name, Stale: map[string]uint64{}, Parallel: max(int(req.Parallel), 1)}
	for _, name := range names {
		u.Stale[name] = 0
	}
	out := &apiv1.BackfillResponse{First: names[0], Last: names[len(names)-1]}
	err = m.propose(ctx, principal, CmdBackfill, req.RequestId, u, &out.Partitions)
	m.wakeLead()
	return out, err
}

func failedPartitions(r barn.Reader, s *Schedule, req *apiv1.BackfillRequest) (names []string, _ error) {
	unfinished, err := selectPartitions(r, s, &apiv1.ListSchedulePartitionsRequest{From: req.From, To: req.To, Unfinished: true})
	for _, p := range unfinished {
		if p.state() == partitionFailed && len(names) < maxStalePerCommand {
			names = append(names, p.Name)
		}
	}
	return names, err
}

// parseRange returns the ends of a range of partitions. An empty end stays zero.
func parseRange(op string, partitioning *plan.Partitioning, from, to string) (calendar *plan.Calendar, first, last plan.Period, err error) {
	if calendar, err = partitioning.Calendar(); err != nil {
		return nil, first, last, errs.WrapAs(errs.Corrupt, op, err)
	}
	const hint = "write the name of a partition, or a date such as 2026-03-10"
	if first, _, err = calendar.Span(from); err != nil && from != "" {
		return nil, first, last, errs.E(errs.Invalid, op, "%w", err).WithField("from").WithHint(hint)
	}
	if _, last, err = calendar.Span(to); err != nil && to != "" {
		return nil, first, last, errs.E(errs.Invalid, op, "%w", err).WithField("to").WithHint(hint)
	}
	return calendar, first, last, nil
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

// ListPartitions returns the latest partitions that have a record.
func (m *Manager) ListPartitions(ctx context.Context, req *apiv1.ListSchedulePartitionsRequest) (*apiv1.ListSchedulePartitionsResponse, error) {
	v, err := m.view(ctx)
	if err != nil {
		return nil, err
	}
	s, err := readPartitioned(v, "list partitions", req.Herd, req.Name)
	if err != nil {
		return nil, err
	}
	all, err := List(v, s.Herd)
	if err != nil {
		return nil, err
	}
	records, err := selectPartitions(v, &s, req)
	if err != nil {
		return nil, err
	}
	omitted := max(len(records)-cmp.Or(int(req.Limit), maxListedPartitions), 0)
	out, g := &apiv1.ListSchedulePartitionsResponse{Omitted: int32(omitted)}, newTriggerGraph(v, all)
	for _, p := range records[omitted:] {
		state, reason, err := g.describe(&s, &p)
		if err != nil {
			return nil, err
		}
		out.Partitions = append(out.Partitions, &apiv1.SchedulePartition{
			Name: p.Name, State: state, Run: p.Run, Reason: reason, Outdated: p.Bundle != "" && p.Bundle != s.Bundle,
		})
	}
	return out, nil
}

func selectPartitions(r barn.Reader, s *Schedule, req *apiv1.ListSchedulePartitionsRequest) (records []partitionRecord, _ error) {
	_, first, last, err := parseRange("select partitions", s.Partitioned, req.From, req.To)
	if err != nil {
		return nil, err
	}
	if req.Unfinished {
		records, err = unfinishedPartitions.List(r, s.partitionKey(""))
	} else {
		records, err = s.allPartitions(r)
	}
	return slices.DeleteFunc(records, func(p partitionRecord) bool { return p.Name < first.Name || last.Name != "" && p.Name > last.Name }), err
}

// describe returns the state of a partition as users see it, and the reason for that.
func (g *triggerGraph) describe(s *Schedule, p *partitionRecord) (state, reason string, _ error) {
	switch state = p.state(); {
	case state == partitionSucceeded:
		lacking, _, err := g.outputsOf(s, p)
		if lacking == "" {
			return state, "", err
		}
		if p.Bundle != s.Bundle { // That version may not have had the table.
			return "missing", "table " + lacking + " lacks the partition, which has run with an earlier version of the pipeline; a backfill writes it", err
		}
		return "missing", "table " + lacking + " has been dropped or restored; a backfill writes the partition again", err
	case state != partitionPending:
		return state, p.Failure, nil
	case s.state() != active:
		return state, "the schedule is " + s.state(), nil
	}
	wait, err := g.waitOf(s, p)
	return state, wait.reason, err
}

// summarizePartitions counts the unfinished partitions by state. It returns "" if there are none.
func summarizePartitions(r barn.Reader, s *Schedule) (string, error) {
	counts := map[string]int{}
	err := unfinishedPartitions.Each(r, s.partitionKey(""), func(p partitionRecord) bool {
		counts[p.state()]++
		return true
	})
	var parts []string
	for _, state := range []string{partitionFailed, partitionRunning, partitionPending} {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprint(counts[state], " ", state))
		}
	}
	if len(parts) == 0 {
		return "", err
	}
	return "partitions: " + strings.Join(parts, ", "), err
}

// countSucceeded reads only the keys of the records, of which there may be 100,000.
func countSucceeded(r barn.Reader, s *Schedule) (count int32, latest string) {
	prefix := string(finishedPartitions) + s.partitionKey("")
	r.Range(prefix, func(key string, _ barn.Value) bool {
		count++
		latest = key[len(prefix):]
		return true
	})
	return count, latest
}
