package netd

import (
	"errors"
	"net/netip"
	"slices"
	"sync"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

const (
	railTables   = 1000  // plus the interface index; the kernel's own tables end at 255
	railPriority = 32000 // before the rule for the main table
)

// rails makes packets from an address to its subnet leave through the address's own interface, if another interface
// is in that subnet too. GPU servers have one such interface, or rail, per GPU, and Linux would send everything through
// the first. It is safe for concurrent use.
type rails struct {
	mu  sync.Mutex
	all []rail
}

// rail is an address on the interface with the given index.
type rail struct {
	index   int
	address netip.Prefix
}

// add records an address, and routes all addresses of its subnet by source if they are on several interfaces.
func (r *rails) add(link netlink.Link, address netip.Prefix) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	added := rail{link.Attrs().Index, address}
	r.all = slicesx.AppendNew(r.all, added)
	subnet := slicesx.Without(r.all, func(o rail) bool { return o.address.Masked() != address.Masked() })
	if !slices.ContainsFunc(subnet, func(o rail) bool { return o.index != added.index }) {
		return nil
	}
	for _, o := range subnet {
		// An interface that is down or gone is added again when it returns.
		if err := o.route(); err != nil && !errs.IsAny(err, unix.ENETDOWN, unix.ENODEV) {
			return errs.E(errs.Internal, "route by source address", "%s: %w", o.address, err)
		}
	}
	return nil
}

func (r rail) route() error {
	rule := netlink.NewRule()
	rule.Src, rule.Table, rule.Priority = netlink.NewIPNet(r.address.Addr().AsSlice()), railTables+r.index, railPriority
	if err := netlink.RouteReplace(&netlink.Route{
		LinkIndex: r.index, Dst: ipNet(r.address.Masked()), Table: rule.Table, Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC,
	}); err != nil {
		return err
	}
	if err := netlink.RuleAdd(rule); !errors.Is(err, unix.EEXIST) { // The rule outlives netd.
		return err
	}
	return nil
}

// setLease makes the address of l the interface's only IPv4 address. l may be nil.
func (r *rails) setLease(link netlink.Link, l *lease) error {
	if l == nil {
		return r.removeOthers(rail{index: link.Attrs().Index})
	}
	return errors.Join(r.removeOthers(rail{link.Attrs().Index, l.addr}), r.add(link, l.addr))
}

// removeOthers removes the rules and routes of an interface's earlier leases, whose addresses may go to another
// interface. It lists them in the kernel, because an earlier netd may have added them.
func (r *rails) removeOthers(kept rail) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = slices.DeleteFunc(r.all, func(o rail) bool { return o.index == kept.index && o.address.Addr().Is4() && o != kept })
	table := railTables + kept.index
	rules, ruleErr := netlink.RuleListFiltered(netlink.FAMILY_V4, &netlink.Rule{Table: table}, netlink.RT_FILTER_TABLE)
	routes, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Table: table}, netlink.RT_FILTER_TABLE)
	for _, rule := range rules {
		if rule.Src != nil && prefixOf(rule.Src).Addr() != kept.address.Addr() {
			err = errors.Join(err, netlink.RuleDel(&rule))
		}
	}
	for _, route := range routes {
		if prefixOf(route.Dst) != kept.address.Masked() {
			err = errors.Join(err, netlink.RouteDel(&route))
		}
	}
	return errs.Wrap("remove the source routes of an earlier lease", errors.Join(ruleErr, err))
}
