package notices

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
)

// Run describes an unfinished run.
type Run struct {
	ID, Pipeline, Herd, State string
	Submitted                 time.Time
	Quota                     string // why the run is waiting for its herd's quota; "" if it is not
	Streaming                 bool
	Behind                    string // why the run is falling behind; "" if it is not
}

const (
	checkInterval = 15 * time.Second
	// quotaNoticeInterval is the minimum time between quota notifications. Without it, a herd that operates at its
	// quota would be notified constantly, because its runs keep starting and ceasing to wait for the quota.
	quotaNoticeInterval = time.Hour

	idTimeFormat = "20060102T150405Z"
)

// reportedConditions records a herd's ongoing conditions that have been reported, so that each is reported only
// once.
type reportedConditions struct {
	Late   []string  `json:"late,omitempty"`   // run IDs
	Behind []string  `json:"behind,omitempty"` // run IDs
	Quota  time.Time `json:"quota,omitzero"`   // when the quota notification was queued

	Problems []string `json:"problems,omitempty"` // sorted; see problemKey
}

func (c reportedConditions) equal(other reportedConditions) bool {
	return c.Quota.Equal(other.Quota) && slices.Equal(c.Late, other.Late) && slices.Equal(c.Behind, other.Behind) && slices.Equal(c.Problems, other.Problems)
}

// conditionsUpdate is the payload of CmdConditions. It contains the herd's current conditions, and a notification for each
// condition that may be new.
type conditionsUpdate struct {
	Herd     string             `json:"herd"`
	Reported reportedConditions `json:"told"`
	Notices  []Notice           `json:"notices,omitempty"`
}

func readReported(r barn.Reader, herd string) (t reportedConditions, err error) {
	if v, ok := r.Get(reportedPrefix + herd); ok {
		t, err = barn.Decode[reportedConditions](reportedPrefix+herd, v)
	}
	return t, err
}

// applyConditions queues the notifications for conditions that have not been reported yet, and stores the current
// conditions.
func applyConditions(tx *barn.Tx, p conditionsUpdate) error {
	if _, ok := tx.Get(herdPrefix + p.Herd); !ok {
		return nil // the settings were removed in the meantime
	}
	before, err := readReported(tx, p.Herd)
	if err != nil {
		return err
	}
	for _, n := range p.Notices {
		if n.Kind == Late && slices.Contains(before.Late, n.Run) || n.Kind == Behind && slices.Contains(before.Behind, n.Run) || n.Kind == Quota && !before.Quota.IsZero() {
			continue
		}
		if err := Enqueue(tx, n); err != nil {
			return err
		}
	}
	return barn.Put(tx, reportedPrefix+p.Herd, p.Reported)
}

// watchConditions checks for ongoing conditions periodically, until ctx is done.
func (m *Manager) watchConditions(ctx context.Context) {
	var problems problemWatch
	for {
		select {
		case <-m.cfg.Clock.After(checkInterval):
		case <-ctx.Done():
			return
		}
		if err := m.checkConditions(ctx, &problems); err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("failed to check for conditions to notify about", "err", err)
		}
	}
}

// checkConditions checks every herd that subscribes to late, quota, behind or cluster notifications.
func (m *Manager) checkConditions(ctx context.Context, problems *problemWatch) error {
	v, err := m.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	all, err := List(v, "")
	if err != nil {
		return err
	}
	herds := map[string]bool{}
	for _, s := range all {
		if slices.ContainsFunc(s.Kinds, func(kind string) bool { return kind != Failed }) {
			herds[s.Herd] = true
		}
	}
	if len(herds) == 0 {
		return nil
	}
	if slices.ContainsFunc(all, func(s Settings) bool { return slices.Contains(s.Kinds, Cluster) }) {
		report, err := m.cfg.Health(ctx)
		if err != nil {
			return err
		}
		problems.observe(report.Problems)
	}
	live, err := m.cfg.Live(v, herds)
	if err != nil {
		return err
	}
	for _, s := range all {
		if !herds[s.Herd] {
			continue
		}
		before, err := readReported(v, s.Herd)
		if err != nil {
			return err
		}
		now := m.cfg.Clock.Now().UTC()
		p := s.conditionsAt(before, live, now)
		if slices.Contains(s.Kinds, Cluster) {
			problems.update(&p, before.Problems, now)
		}
		if p.Reported.equal(before) {
			continue
		}
		if err := m.propose(ctx, Principal, CmdConditions, "", p); err != nil {
			return err
		}
	}
	return nil
}

// conditionsAt returns the herd's conditions at time now, with notifications for those that are not in before.
func (s *Settings) conditionsAt(before reportedConditions, live []Run, now time.Time) conditionsUpdate {
	p := conditionsUpdate{Herd: s.Herd}
	if now.Sub(before.Quota) < quotaNoticeInterval {
		p.Reported.Quota = before.Quota
	}
	for _, r := range live {
		if r.Herd != s.Herd {
			continue
		}
		n := Notice{Herd: r.Herd, Run: r.ID, Pipeline: r.Pipeline, State: r.State, Time: now}
		if slices.Contains(s.Kinds, Behind) && r.Behind != "" {
			p.Reported.Behind = append(p.Reported.Behind, r.ID)
			if !slices.Contains(before.Behind, r.ID) {
				n.ID, n.Kind, n.Reason, n.NextStep = r.ID+"-"+Behind+"-"+now.Format(idTimeFormat), Behind, r.Behind, "runink explain "+r.ID
				p.Notices = append(p.Notices, n)
			}
		}
		if slices.Contains(s.Kinds, Late) && !r.Streaming && now.Sub(r.Submitted) >= s.LateAfter {
			p.Reported.Late = append(p.Reported.Late, r.ID)
			if !slices.Contains(before.Late, r.ID) {
				n.ID, n.Kind, n.NextStep = r.ID+"-"+Late, Late, "runink explain "+r.ID
				n.Reason = fmt.Sprintf("the run is still %s more than %s after it was submitted", r.State, formatDuration(s.LateAfter))
				p.Notices = append(p.Notices, n)
			}
		}
		if r.Quota == "" || !slices.Contains(s.Kinds, Quota) {
			continue
		}
		if !before.Quota.IsZero() {
			p.Reported.Quota = before.Quota // the condition persists
		} else if p.Reported.Quota.IsZero() {
			p.Reported.Quota = now
			n.ID, n.Kind, n.Reason = Quota+"-"+now.Format(idTimeFormat), Quota, r.Quota
			n.NextStep = "wait for other runs to finish, or ask an operator to raise the quota: runink herd put " + r.Herd
			p.Notices = append(p.Notices, n)
		}
	}
	slices.Sort(p.Reported.Late)
	slices.Sort(p.Reported.Behind)
	return p
}

// formatDuration formats d without trailing zero units.
func formatDuration(d time.Duration) string {
	out := d.String()
	if strings.HasSuffix(out, "m0s") {
		out = strings.TrimSuffix(out, "0s")
	}
	if strings.HasSuffix(out, "h0m") {
		out = strings.TrimSuffix(out, "0m")
	}
	return out
}
