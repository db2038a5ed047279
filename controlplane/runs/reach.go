package runs

import (
	"net"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/pushrelay"
)

// connections lists the destinations of a run's slices and explains why each is or is not allowed. It uses the
// herd's current egress rules.
func (m *Manager) connections(r barn.Reader, run string) ([]*apiv1.Reach, error) {
	spec, err := m.tables.Spec(r, run)
	if err != nil {
		return nil, err
	}
	var out []*apiv1.Reach
	for _, e := range spec.Edges {
		out = append(out, &apiv1.Reach{Slice: e.From, To: e.To, Allowed: true, Why: "the pipeline sends rows to it"})
	}
	workers, err := m.tables.Workers(r, run)
	if err != nil {
		return nil, err
	}
	for _, w := range workers {
		if w.Active() {
			out = append(out, &apiv1.Reach{Slice: w.Name, To: spec.Scaling.Coordinator(), Allowed: true, Why: "a run's coordinator and all of its workers may connect to each other"})
		}
	}
	if !spec.UsesExternalSystems() {
		return out, nil
	}
	rules, err := m.cfg.Directory.Egress(r, spec.Herd)
	if err != nil {
		return nil, err
	}
	for _, s := range spec.Slices {
		for _, host := range s.Egress {
			out = append(out, explainEgress(rules, spec.Herd, s.Name, host))
		}
	}
	return out, nil
}

func explainEgress(rules egress.Rules, herd, slice, address string) *apiv1.Reach {
	if source, ok := pushrelay.NameOf(address); ok {
		return &apiv1.Reach{Slice: slice, To: "push://" + source, Allowed: true, Why: "the API server relays the rows that runners of herd " + herd + " push"}
	}
	x := &apiv1.Reach{Slice: slice, To: address}
	host, port, err := net.SplitHostPort(address)
	for _, rule := range rules {
		if singleRule := (egress.Rules{rule}); err == nil && singleRule.MatchesHost(host, port) {
			x.Allowed, x.Why = true, "the pipeline uses it, and herd "+herd+" may connect to "+string(rule)
			return x
		}
	}
	if rules.AllowsAtSubmission(address) {
		x.Allowed, x.Why = true, "the pipeline uses it, and herd "+herd+" may connect to some addresses on that port"
		return x
	}
	x.Why, x.Hint = "the pipeline uses it, but no egress rule of herd "+herd+" allows it", egress.AllowHint(herd, address)
	return x
}
