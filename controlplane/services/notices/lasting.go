package notices

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
)

// Run is a run that is not over.
type Run struct {
	ID, Pipeline, Herd, State string
	Submitted                 time.Time
	Quota                     string // why its herd's quota keeps it waiting; "" if it does not
	Endless                   bool
	Behind                    string // why it falls behind; "" if it does not
}

const (
	lookEvery = 15 * time.Second
	// quotaAgain is how long after a notice about a quota there may be the next: a herd that works at its quota has runs
	// that wait at one moment and none at the next.
	quotaAgain = time.Hour

	stamp = "20060102T150405Z"
)

// told is what lasts in a herd and was told, so that it is told once.
type told struct {
	Late   []string  `json:"late,omitempty"`   // runs
	Behind []string  `json:"behind,omitempty"` // runs
	Quota  time.Time `json:"quota,omitzero"`   // when it was told
}

// telling is the payload of CmdTell: what lasts now, and the notices of all that may be new.
type telling struct {
	Herd    string   `json:"herd"`
	Told    told     `json:"told"`
	Notices []Notice `json:"notices,omitempty"`
}

func readTold(r Reader, herd string) (t told, err error) {
	if v, ok := r.Get(toldPrefix + herd); ok {
		t, err = decode[told](v)
	}
	return t, err
}

// tell owes the notices that were not told before.
func tell(tx *barn.Tx, p telling) error {
	if _, ok := tx.Get(herdPrefix + p.Herd); !ok {
		return nil // removed meanwhile
	}
	before, err := readTold(tx, p.Herd)
	if err != nil {
		return err
	}
	for _, n := range p.Notices {
		if n.Kind == Late && slices.Contains(before.Late, n.Run) || n.Kind == Behind && slices.Contains(before.Behind, n.Run) || n.Kind == Quota && !before.Quota.IsZero() {
			continue
		}
		if err := Owe(tx, n); err != nil {
			return err
		}
	}
	return store(tx, toldPrefix+p.Herd, p.Told)
}

// look tells of what lasts, now and then, until ctx ends.
func (m *Manager) look(ctx context.Context) {
	for {
		select {
		case <-m.cfg.Clock.After(lookEvery):
		case <-ctx.Done():
			return
		}
		if err := m.lasting(ctx); err != nil && ctx.Err() == nil {
			m.cfg.Log.Warn("notices about runs that are late or wait are not up to date", "err", err)
		}
	}
}

// lasting looks once at all herds that want to hear of what lasts.
func (m *Manager) lasting(ctx context.Context) error {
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
		if slices.Contains(s.On, Late) || slices.Contains(s.On, Quota) || slices.Contains(s.On, Behind) {
			herds[s.Herd] = true
		}
	}
	if len(herds) == 0 {
		return nil
	}
	live, err := m.cfg.Live(v, herds)
	if err != nil {
		return err
	}
	for _, s := range all {
		if !herds[s.Herd] {
			continue
		}
		before, err := readTold(v, s.Herd)
		if err != nil {
			return err
		}
		p := s.lasts(before, live, m.cfg.Clock.Now().UTC())
		if p.Told.Quota.Equal(before.Quota) && slices.Equal(p.Told.Late, before.Late) && slices.Equal(p.Told.Behind, before.Behind) {
			continue
		}
		if err := m.propose(ctx, Principal, CmdTell, "", p); err != nil {
			return err
		}
	}
	return nil
}

// lasts says what lasts in a herd at a time.
func (s *Settings) lasts(before told, live []Run, now time.Time) telling {
	p := telling{Herd: s.Herd}
	if now.Sub(before.Quota) < quotaAgain {
		p.Told.Quota = before.Quota
	}
	for _, r := range live {
		if r.Herd != s.Herd {
			continue
		}
		n := Notice{Herd: r.Herd, Run: r.ID, Pipeline: r.Pipeline, State: r.State, Time: now}
		if slices.Contains(s.On, Behind) && r.Behind != "" {
			if p.Told.Behind = append(p.Told.Behind, r.ID); !slices.Contains(before.Behind, r.ID) {
				n.ID, n.Kind, n.Reason, n.NextStep = r.ID+"-"+Behind+"-"+now.Format(stamp), Behind, r.Behind, "runink explain "+r.ID
				p.Notices = append(p.Notices, n)
			}
		}
		if slices.Contains(s.On, Late) && !r.Endless && now.Sub(r.Submitted) >= s.Late {
			p.Told.Late = append(p.Told.Late, r.ID)
			if !slices.Contains(before.Late, r.ID) {
				n.ID, n.Kind, n.NextStep = r.ID+"-"+Late, Late, "runink explain "+r.ID
				n.Reason = fmt.Sprintf("it is %s, more than %s after it was submitted", r.State, short(s.Late))
				p.Notices = append(p.Notices, n)
			}
		}
		if r.Quota == "" || !slices.Contains(s.On, Quota) {
			continue
		}
		if !before.Quota.IsZero() {
			p.Told.Quota = before.Quota // it still lasts
		} else if p.Told.Quota.IsZero() {
			p.Told.Quota = now
			n.ID, n.Kind, n.Reason = Quota+"-"+now.Format(stamp), Quota, r.Quota
			n.NextStep = "wait until other runs end, or have an operator raise the quota: runink herd put " + r.Herd
			p.Notices = append(p.Notices, n)
		}
	}
	slices.Sort(p.Told.Late)
	slices.Sort(p.Told.Behind)
	return p
}

// short is a duration without the units that are zero.
func short(d time.Duration) string {
	out := d.String()
	if strings.HasSuffix(out, "m0s") {
		out = strings.TrimSuffix(out, "0s")
	}
	if strings.HasSuffix(out, "h0m") {
		out = strings.TrimSuffix(out, "0m")
	}
	return out
}
