package schedules

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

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
		state, wait, err := g.describe(&s, &p)
		if err != nil {
			return nil, err
		}
		out.Partitions = append(out.Partitions, &apiv1.SchedulePartition{
			Name: p.Name, State: state, Run: p.Run, Reason: wait.reason, Outdated: p.Bundle != "" && p.Bundle != s.Bundle, Incomplete: wait.isIndefinite && p.Seen == 0,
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
func (g *triggerGraph) describe(s *Schedule, p *partitionRecord) (state string, why inputWait, _ error) {
	switch state = p.state(); {
	case state == partitionSucceeded:
		lacking, _, err := g.outputsOf(s, p)
		if lacking == "" {
			return state, why, err
		}
		if p.Bundle != s.Bundle { // That version may not have had the table.
			return "missing", inputWait{reason: "table " + lacking + " lacks the partition, which has run with an earlier version of the pipeline; a backfill writes it"}, err
		}
		return "missing", inputWait{reason: "table " + lacking + " has been dropped or restored; a backfill writes the partition again"}, err
	case state == partitionStale:
		return state, inputWait{reason: "an input file has changed since its run; a backfill reads the new file"}, nil
	case state != partitionPending:
		return state, inputWait{reason: p.Failure}, nil
	case s.state() != active:
		return state, inputWait{reason: "the schedule is " + s.state()}, nil
	}
	why, err := g.startWait(s, p)
	return state, why, err
}

// summarizePartitions counts the unfinished partitions by state. It returns "" if there are none.
func summarizePartitions(r barn.Reader, s *Schedule) (summary, latestStale string, _ error) {
	counts := map[string]int{}
	err := unfinishedPartitions.Each(r, s.partitionKey(""), func(p partitionRecord) bool {
		counts[p.state()]++
		if p.state() == partitionStale {
			latestStale = p.Name
		}
		return true
	})
	var parts []string
	for _, state := range []string{partitionFailed, partitionRunning, partitionPending, partitionStale} {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprint(counts[state], " ", state))
		}
	}
	if len(parts) == 0 {
		return "", "", err
	}
	return "partitions: " + strings.Join(parts, ", "), latestStale, err
}

// countSucceeded reads only the keys of the records, of which there may be 100,000.
func countSucceeded(r barn.Reader, s *Schedule) (count int32, latest string) {
	for name := range barn.Names(r, string(finishedPartitions)+s.partitionKey("")) {
		count, latest = count+1, name
	}
	return count, latest
}
