package notices

import (
	"context"
	"strings"
	"time"

	"github.com/runink/runink/controlplane/barn"
)

// Pauses after a notice that its receiver did not take: each is twice the one before.
const (
	firstPause = 5 * time.Second
	maxPause   = 5 * time.Minute
)

// keepTrying is how old a notice may be when it is tried for the last time.
const keepTrying = 24 * time.Hour

// sender sends the notices of one herd, one after the other.
type sender struct {
	m     *Manager
	herd  string
	stop  context.CancelFunc
	more  chan struct{} // something changed in the tables
	again chan struct{} // the receiver may be back

	problem string // why the last notice was not taken; guarded by m.mu
}

func (s *sender) run(ctx context.Context) {
	last, pause := "", time.Duration(0)
	for ctx.Err() == nil {
		id, err := s.next(ctx, last)
		if ctx.Err() != nil {
			return
		}
		if id == "" && err == nil {
			select {
			case <-s.more:
			case <-ctx.Done():
			}
			continue
		}
		s.note(err)
		if err == nil {
			pause = 0
			continue
		}
		// After one that is refused comes another: they need not all wait for it.
		last, pause = id, min(max(2*pause, firstPause), maxPause)
		s.m.cfg.Log.Warn("a notice was not taken, and is sent again", "herd", s.herd, "notice", id, "err", err, "pause", pause)
		select {
		case <-s.again:
		case <-s.m.cfg.Clock.After(pause):
		case <-ctx.Done():
		}
	}
}

// next sends the notice that comes after last, and returns its id, "" if none is owed. The error says why it is still
// owed.
func (s *sender) next(ctx context.Context, last string) (id string, err error) {
	v, err := s.m.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return last, err
	}
	n, all, err := owed(v, s.herd, last)
	if err != nil || all == 0 {
		return "", err
	}
	set, err := Read(v, "send notice", s.herd)
	if err != nil {
		return n.ID, err
	}
	a, err := s.m.send(ctx, v, &set, n)
	if err == nil && !a.taken() {
		err = a.refusal()
	}
	if err == nil {
		return n.ID, s.m.propose(ctx, Principal, CmdTaken, "", change{Herd: s.herd, ID: n.ID})
	}
	if ctx.Err() == nil && s.m.cfg.Clock.Now().Sub(n.Time) > keepTrying {
		return n.ID, s.m.propose(ctx, Principal, CmdGiveUp, "", change{Herd: s.herd, ID: n.ID, Why: oneLine(err)})
	}
	return n.ID, err
}

func (s *sender) note(err error) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	s.problem = ""
	if err != nil {
		s.problem = oneLine(err)
	}
}

func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }
