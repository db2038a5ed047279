package runs

import (
	"net"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/egress"
)

// reaches says whom the slices of a run may connect to, and why. The rules are those of the herd as they are now.
func (m *Manager) reaches(r model.Reader, run string) ([]*apiv1.Reach, error) {
	spec, err := m.tables.Spec(r, run)
	if err != nil {
		return nil, err
	}
	var out []*apiv1.Reach
	for _, e := range spec.Edges {
		out = append(out, &apiv1.Reach{Slice: e.From, To: e.To, Allowed: true, Why: "the pipeline sends rows there"})
	}
	if !spec.Connects() {
		return out, nil
	}
	rules, err := m.cfg.Directory.Egress(r, spec.Herd)
	if err != nil {
		return nil, err
	}
	for _, s := range spec.Slices {
		for _, host := range s.Egress {
			out = append(out, outside(rules, spec.Herd, s.Name, host))
		}
	}
	return out, nil
}

func outside(rules egress.Rules, herd, slice, address string) *apiv1.Reach {
	x := &apiv1.Reach{Slice: slice, To: address}
	host, port, err := net.SplitHostPort(address)
	for _, rule := range rules {
		if one := (egress.Rules{rule}); err == nil && one.Host(host, port) {
			x.Allowed, x.Why = true, "the pipeline names it, and herd "+herd+" may connect to "+string(rule)
			return x
		}
	}
	if rules.May(address) {
		x.Allowed, x.Why = true, "the pipeline names it, and herd "+herd+" may connect to some addresses with that port"
		return x
	}
	x.Why, x.Hint = "the pipeline names it, and no entry of herd "+herd+" allows it", egress.Command(herd, address)
	return x
}
