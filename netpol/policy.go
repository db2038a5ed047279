package netpol

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// Policy is the loaded table. Safe for concurrent use; one process at a time may hold one.
type Policy struct {
	mu     sync.Mutex
	conn   *nftables.Conn
	cfg    Config
	slices map[netip.Addr]Slice
	// loaded is what the kernel holds; nil when a failed transaction left that unknown.
	loaded *elements
	// failed is true after a transaction that failed: some elements may be missing.
	failed bool
	// netboot is the interface in the set of that name, "" for none; nil when it is unknown.
	netboot *string
}

// elements are the keys of the maps.
type elements struct{ sources, edges, peers map[string]struct{} }

func newElements() *elements {
	return &elements{map[string]struct{}{}, map[string]struct{}{}, map[string]struct{}{}}
}

// Open adopts the table a former process loaded with the same Config, its elements included,
// so that running slices notice nothing; else it loads a new, empty one in a single
// transaction. After adopting, call Sync with the slices that are really there: elements of
// others stay open until then.
//
// Errors: Unavailable when the kernel has no nftables (modules nf_tables, nft_ct and, when
// Exclusive, nf_conntrack) or CAP_NET_ADMIN is missing.
func Open(cfg Config) (*Policy, error) {
	const op = "load network policy"
	c, err := nftables.New()
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	p := &Policy{conn: c, cfg: cfg, slices: map[netip.Addr]Slice{}}
	there, err := p.present()
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err).WithHint("are the nf_tables modules loaded?")
	}
	if !there {
		if err := p.reload(); err != nil {
			return nil, errs.E(errs.Unavailable, op, "%w", err).
				WithHint("nf_tables, nft_ct and nf_conntrack must be loaded, and CAP_NET_ADMIN held")
		}
	}
	return p, nil
}

// present reports whether the table with this Config's rules is loaded.
func (p *Policy) present() (bool, error) {
	chains, err := p.conn.ListChainsOfTableFamily(nftables.TableFamilyINet)
	if err != nil {
		return false, err
	}
	for _, c := range chains {
		if c.Table.Name == TableName && c.Name == marker(p.cfg) {
			return true, nil
		}
	}
	return false, nil
}

func (p *Policy) reload() error {
	if err := load(p.conn, p.cfg); err != nil {
		return err
	}
	if err := p.conn.Flush(); err != nil {
		return err
	}
	p.loaded, p.netboot = newElements(), new(string)
	return nil
}

// Netboot opens the ports of a netboot service on an interface, and closes them on any other;
// "": on all. The Config has to have Netboot; else it is an error of kind Invalid.
func (p *Policy) Netboot(iface string) error {
	const op = "open network policy"
	if !p.cfg.Netboot || len(iface) >= unix.IFNAMSIZ {
		return errs.E(errs.Invalid, op, "no netboot service on %q", iface)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.netboot != nil && *p.netboot == iface {
		return nil
	}
	p.netboot = nil
	set := netbootSet(table())
	p.conn.FlushSet(set)
	if iface != "" {
		if err := p.conn.SetAddElements(set, []nftables.SetElement{{Key: ifname(iface)}}); err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	if err := p.conn.Flush(); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	p.netboot = &iface
	return nil
}

// OpenPorts opens or closes the ports of users, for a job that has the node's network. Unless the policy is Exclusive, that is
// the matter of the host's firewall.
func (p *Policy) OpenPorts(open bool) error {
	if !p.cfg.Exclusive {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	jobs := &nftables.Chain{Table: table(), Name: chainJobs}
	p.conn.FlushChain(jobs)
	for _, protocol := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
		above := &expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: binaryutil.BigEndian.PutUint16(FirstUserPort)}
		if open {
			p.conn.AddRule(&nftables.Rule{Table: jobs.Table, Chain: jobs, Exprs: slices.Concat(l4(protocol), payload(expr.PayloadBaseTransportHeader, 1, 2, 2), []expr.Any{above}, accept())})
		}
	}
	return errs.Wrap("open the node's ports to a job", p.conn.Flush())
}

// Add opens the policy for a slice, before it is launched. A slice with the same address is
// replaced. Errors: Invalid; Conflict when the link belongs to a slice with another address.
func (p *Policy) Add(s Slice) error {
	const op = "open network policy"
	if err := check(s); err != nil {
		return errs.Wrap(op, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, o := range p.slices {
		if o.HostIf == s.HostIf && o.Address != s.Address {
			return errs.E(errs.Conflict, op, "link %s belongs to %s", s.HostIf, o.Address)
		}
	}
	next := maps.Clone(p.slices)
	next[s.Address] = s
	return errs.Wrap(op, p.apply(next))
}

// Remove closes the policy for the slice with this address; its connections are cut. An
// unknown address is no error.
func (p *Policy) Remove(addr netip.Addr) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := maps.Clone(p.slices)
	delete(next, addr)
	return errs.Wrap("close network policy", p.apply(next))
}

// Sync makes the policy exactly that of these slices; what is equal stays untouched.
func (p *Policy) Sync(all []Slice) error {
	const op = "synchronize network policy"
	next := map[netip.Addr]Slice{}
	for _, s := range all {
		if err := check(s); err != nil {
			return errs.Wrap(op, err)
		}
		next[s.Address] = s
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return errs.Wrap(op, p.apply(next))
}

// Unload removes the table: everything is open then. Only an ordinary host that leaves a
// cluster does it, after its last slice.
func (p *Policy) Unload() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn.AddTable(table())
	p.conn.DelTable(table())
	p.loaded, p.netboot = nil, nil
	p.slices = map[netip.Addr]Slice{}
	return errs.Wrap("unload network policy", p.conn.Flush())
}

// Check reports whether the table is still loaded: someone may have flushed the ruleset. The
// agent's health check calls it.
func (p *Policy) Check() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	there, err := p.present()
	if err != nil {
		return errs.E(errs.Unavailable, "check network policy", "%w", err)
	}
	if !there {
		return errs.E(errs.Unavailable, "check network policy", "table inet %s is gone", TableName).
			WithHint("something on this node flushed nftables; restart the agent")
	}
	if p.failed {
		return errs.E(errs.Unavailable, "check network policy", "the last change of table inet %s failed, so edges may be closed", TableName).
			WithHint("restart the agent")
	}
	return nil
}

// Restore loads the table again where something flushed it, with what it last held: until that is
// there, slices reach nothing. It reports whether it had to. It is for
// ordinary hosts, whose own services flush the ruleset; where nobody else may, Check says so.
func (p *Policy) Restore() (bool, error) {
	const op = "restore network policy"
	p.mu.Lock()
	defer p.mu.Unlock()
	there, err := p.present()
	if err != nil {
		return false, errs.E(errs.Unavailable, op, "%w", err)
	}
	if there && !p.failed {
		return false, nil
	}
	if !there {
		if err := p.reload(); err != nil {
			p.loaded = nil
			return false, errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	return true, errs.Wrap(op, p.apply(p.slices))
}

func check(s Slice) error {
	if !s.Address.Is6() || s.Address.Is4In6() || s.Address.Zone() != "" {
		return errs.E(errs.Invalid, "", "%s is no IPv6 address", s.Address).WithField("address")
	}
	if !strings.HasPrefix(s.HostIf, SlicePrefix) || len(s.HostIf) >= unix.IFNAMSIZ || len(s.HostIf) == len(SlicePrefix) {
		return errs.E(errs.Invalid, "", "%q must start with %s and have at most %d bytes", s.HostIf, SlicePrefix, unix.IFNAMSIZ-1).
			WithField("host_if")
	}
	if i := slices.IndexFunc(s.Peers, func(a netip.Addr) bool { return !a.Is6() }); i >= 0 {
		return errs.E(errs.Invalid, "", "%s is no IPv6 address", s.Peers[i]).WithField("peers")
	}
	for _, e := range s.Edges {
		if !e.Producer.Is6() || !e.Consumer.Is6() || e.Producer == e.Consumer {
			return errs.E(errs.Invalid, "", "edge from %s to %s", e.Producer, e.Consumer).WithField("edges")
		}
		if e.Producer != s.Address && e.Consumer != s.Address {
			return errs.E(errs.Invalid, "", "edge from %s to %s is none of %s", e.Producer, e.Consumer, s.Address).
				WithField("edges")
		}
	}
	return nil
}

// apply moves the kernel from what it holds to next. Many elements take several transactions, for
// the kernel refuses one that is larger than a socket's buffer. In between some slices reach less than
// they may, and none more.
func (p *Policy) apply(next map[netip.Addr]Slice) error {
	have := p.loaded
	if have == nil {
		var err error
		if have, err = p.read(); err != nil {
			return errs.E(errs.Unavailable, "", "%w", err)
		}
	}
	want := newElements()
	for _, s := range next {
		a := s.Address.As16()
		want.sources[string(ifname(s.HostIf))+string(a[:])] = struct{}{}
		for _, e := range s.Edges {
			from, to := e.Producer.As16(), e.Consumer.As16()
			want.edges[string(from[:])+string(to[:])] = struct{}{}
		}
		for _, peer := range s.Peers {
			b := peer.As16()
			want.peers[string(a[:])+string(b[:])] = struct{}{}
			want.peers[string(b[:])+string(a[:])] = struct{}{}
		}
	}
	t := table()
	toEdge := &expr.Verdict{Kind: expr.VerdictGoto, Chain: chainEdge}
	err := p.send(
		change{edgesMap(t), have.edges, want.edges, &expr.Verdict{Kind: expr.VerdictAccept}},
		change{peersMap(t), have.peers, want.peers, &expr.Verdict{Kind: expr.VerdictAccept}},
		change{sourcesMap(t), have.sources, want.sources, toEdge},
	)
	if err != nil {
		p.loaded, p.failed = nil, true
		return errs.E(errs.Unavailable, "", "%w", err)
	}
	p.loaded, p.slices, p.failed = want, next, false
	return nil
}

const (
	// An element list is one netlink attribute, at most 64 KiB; an element takes about 100 bytes.
	perMessage = 256
	// A transaction is one message to the kernel, at most 208 KiB where nobody changed that.
	perTransaction = 1024
)

// change is what a map holds and what it is to hold.
type change struct {
	set        *nftables.Set
	have, want map[string]struct{}
	verdict    *expr.Verdict
}

// send makes changes. What closes goes first: an address may have a new slice.
func (p *Policy) send(all ...change) error {
	waiting := 0
	differ := func(c change, a, b map[string]struct{}, queue func(*nftables.Set, []nftables.SetElement) error) error {
		var list []nftables.SetElement
		for k := range a {
			if _, ok := b[k]; !ok {
				list = append(list, nftables.SetElement{Key: []byte(k), VerdictData: c.verdict})
			}
		}
		for some := range slices.Chunk(list, perMessage) {
			if err := queue(c.set, some); err != nil {
				return fmt.Errorf("%s: %w", c.set.Name, err)
			}
			if waiting += len(some); waiting < perTransaction {
				continue
			}
			if err := p.conn.Flush(); err != nil {
				return fmt.Errorf("%s: %w", c.set.Name, err)
			}
			waiting = 0
		}
		return nil
	}
	for _, c := range all {
		if err := differ(c, c.have, c.want, p.conn.SetDeleteElements); err != nil {
			return err
		}
	}
	for _, c := range all {
		if err := differ(c, c.want, c.have, p.conn.SetAddElements); err != nil {
			return err
		}
	}
	if waiting == 0 {
		return nil
	}
	return p.conn.Flush()
}

func (p *Policy) read() (*elements, error) {
	t := table()
	e := newElements()
	for _, m := range []struct {
		set  *nftables.Set
		into map[string]struct{}
	}{{sourcesMap(t), e.sources}, {edgesMap(t), e.edges}, {peersMap(t), e.peers}} {
		els, err := p.conn.GetSetElements(m.set)
		if err != nil {
			return nil, fmt.Errorf("read map %s: %w", m.set.Name, err)
		}
		for _, el := range els {
			m.into[string(el.Key)] = struct{}{}
		}
	}
	return e, nil
}
