package runs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// duplicateReportedFor is how long a second machine is reported after its last try to open a session.
const duplicateReportedFor = time.Minute

// duplicate is a second machine that has a node's key, for example because its disk was cloned.
type duplicate struct {
	addresses []string
	seen      time.Duration
}

// refuseDuplicate returns errs.Fenced if a Hello comes from a second machine. It must be called before the session
// displaces another one or touches the lease.
func (s *session) refuseDuplicate(ctx context.Context, hello *apiv1.Hello) error {
	if isDuplicate, err := s.isDuplicate(ctx); err != nil || !isDuplicate {
		return err
	}
	if s.t.m.DuplicateOf(s.node) == "" {
		s.t.m.log.Error("two machines have the identity of one node", "node", s.node, "refused", hello.Addresses)
	}
	s.t.duplicates.Store(s.node, duplicate{hello.Addresses, s.t.m.cfg.Clock.Now()})
	return errs.E(errs.Fenced, "open session", "node %s is in use by another boot than %s", s.node, s.boot).WithField("boot_id").
		WithHint("if a disk was cloned, join the copy under its own name; if this is the only machine, reboot it")
}

// isDuplicate tells a second machine from a reboot. Both have a new boot ID, but after a reboot the earlier boot is silent.
func (s *session) isDuplicate(ctx context.Context) (bool, error) {
	v, ns, err := s.t.readNode(ctx, s.node)
	switch {
	case err != nil || ns.Boot == s.boot || ns.Key != s.key:
		return false, err
	case slices.Contains(ns.PreviousBoots, s.boot):
		return true, nil
	case slices.Contains(ns.DuplicateBoots, s.boot):
		return ns.State != model.NodeLost || model.HasPlacedSlices(v, s.node), nil
	}
	current := s.t.session(s.node)
	if current == nil || current.boot == s.boot {
		return false, nil
	}
	alive, err := current.awaitHeartbeat(ctx)
	if alive { // The copy could otherwise be the first to reach the next leader.
		err = s.propose(ctx, lifecycle.CmdNodeDuplicate, lifecycle.DuplicateNode{Node: s.node, Boot: s.boot})
	}
	return alive, err
}

// awaitHeartbeat reports whether the session receives another heartbeat before it has missed two.
func (s *session) awaitHeartbeat(ctx context.Context) (bool, error) {
	interval := s.t.leases.currentTiming().heartbeatInterval()
	last := s.heardAt.Load()
	for time.Since(*last) < 2*interval {
		select {
		case <-s.done:
			return false, nil
		case <-ctx.Done():
			return false, context.Cause(ctx)
		case <-time.After(interval / 20):
		}
		if s.heardAt.Load() != last {
			return true, nil
		}
	}
	return false, nil
}

// DuplicateOf describes a second machine that currently claims to be the node, or returns "". Only the leader knows.
func (m *Manager) DuplicateOf(node string) string {
	t, err := m.currentTerm("find duplicate")
	if err != nil {
		return ""
	}
	stored, _ := t.duplicates.Load(node)
	d, ok := stored.(duplicate)
	if !ok || m.cfg.Clock.Now()-d.seen > m.cfg.TimeScale.Apply(duplicateReportedFor) {
		return ""
	}
	return fmt.Sprintf("identity: a second machine (%s) has this node's key and is refused; join it under its own name", strings.Join(d.addresses, ", "))
}
