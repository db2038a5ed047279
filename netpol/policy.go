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
	"github.com/runink/runink/internal/slicesx"
)

// Policy manages the loaded nftables table. It is safe for concurrent use, but only one process at a time may have a
// Policy.
type Policy struct {
	mu     sync.Mutex
	conn   *nftables.Conn
	cfg    Config
	slices map[netip.Addr]Slice
	// loaded mirrors the kernel's maps. It is nil if their content is unknown, such as after a failed transaction.
	loaded *elements
	// failed is true after a failed transaction, when some elements may be missing.
	failed bool
	// netboot is the interface in the netboot set: "" if the set is empty, and nil if its content is unknown.
	netboot *string
	// daemonPorts holds the ports that OpenDaemonPorts has opened, in ascending order.
	daemonPorts []uint16
}

// elements holds the keys of the table's maps.
type elements struct{ sources, edges, peers map[string]struct{} }

func newElements() *elements {
	return &elements{map[string]struct{}{}, map[string]struct{}{}, map[string]struct{}{}}
}

// Open loads the table. If a previous process already loaded it with the same Config, Open adopts the table and
// keeps its elements, so running slices are not affected. Otherwise, Open loads a new, empty table in a single
// transaction. An adopted table may still allow traffic for slices that no longer exist, so call Sync with the
// current slices afterwards.
//
// Errors: Unavailable if the kernel does not support nftables (modules nf_tables, nft_ct and, when Exclusive,
// nf_conntrack) or CAP_NET_ADMIN is missing.
func Open(cfg Config) (*Policy, error) {
	const op = "load network policy"
	c, err := nftables.New()
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	p := &Policy{conn: c, cfg: cfg, slices: map[netip.Addr]Slice{}}
	loaded, err := p.isLoaded()
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err).WithHint("check that the nf_tables modules are loaded")
	}
	if !loaded {
		if err := p.reload(); err != nil {
			return nil, errs.E(errs.Unavailable, op, "%w", err).
				WithHint("load nf_tables, nft_ct and nf_conntrack, and run with CAP_NET_ADMIN")
		}
	}
	return p, nil
}

// isLoaded reports whether the kernel has the table with the rules for this Config.
func (p *Policy) isLoaded() (bool, error) {
	chains, err := p.conn.ListChainsOfTableFamily(nftables.TableFamilyINet)
	if err != nil {
		return false, err
	}
	for _, c := range chains {
		if c.Table.Name == TableName && c.Name == markerChain(p.cfg) {
			return true, nil
		}
	}
	return false, nil
}

func (p *Policy) reload() error {
	if err := queueTable(p.conn, p.cfg); err != nil {
		return err
	}
	if err := p.conn.Flush(); err != nil {
		return err
	}
	p.loaded, p.netboot = newElements(), new(string)
	return nil
}

// Netboot opens the netboot service's ports on iface and closes them on all other interfaces. An empty iface closes
// them everywhere. It returns Invalid unless Config.Netboot is set.
func (p *Policy) Netboot(iface string) error {
	const op = "open network policy"
	if !p.cfg.Netboot || len(iface) >= unix.IFNAMSIZ {
		return errs.E(errs.Invalid, op, "cannot open the netboot ports on %q", iface)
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

// OpenPorts opens or closes the unprivileged ports, for a job that uses the node's network. If the policy is not
// Exclusive, it does nothing, because the host's own firewall controls the ports.
func (p *Policy) OpenPorts(open bool) error {
	if !p.cfg.Exclusive {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	jobs := &nftables.Chain{Table: table(), Name: chainJobs}
	p.conn.FlushChain(jobs)
	for _, protocol := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
		isUserPort := &expr.Cmp{Op: expr.CmpOpGte, Register: 1, Data: binaryutil.BigEndian.PutUint16(FirstUserPort)}
		if open {
			p.conn.AddRule(&nftables.Rule{Table: jobs.Table, Chain: jobs, Exprs: slices.Concat(l4(protocol), payload(expr.PayloadBaseTransportHeader, 1, 2, 2), []expr.Any{isUserPort}, accept())})
		}
	}
	return errs.Wrap("open the node's ports to a job", p.conn.Flush())
}

// OpenDaemonPorts opens TCP and UDP ports for an extension's daemon, in addition to those from earlier calls. If the
// policy is not Exclusive, it does nothing.
func (p *Policy) OpenDaemonPorts(ports []uint16) error {
	if !p.cfg.Exclusive {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.daemonPorts = slicesx.Distinct(p.daemonPorts, ports)
	chain := &nftables.Chain{Table: table(), Name: chainDaemons}
	p.conn.FlushChain(chain)
	for _, port := range p.daemonPorts {
		for _, protocol := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
			p.conn.AddRule(&nftables.Rule{Table: chain.Table, Chain: chain, Exprs: slices.Concat(l4(protocol), dport(port), accept())})
		}
	}
	return errs.Wrap("open the ports of an extension's daemon", p.conn.Flush())
}

// Add allows the traffic of a slice. Call it before the slice is launched. It replaces any slice with the same
// address. Errors: Invalid; Conflict if the link belongs to a slice with a different address.
func (p *Policy) Add(s Slice) error {
	const op = "open network policy"
	if err := validateSlice(s); err != nil {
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

// Remove blocks all traffic of the slice with this address, including established connections. An unknown address is
// not an error.
func (p *Policy) Remove(addr netip.Addr) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	next := maps.Clone(p.slices)
	delete(next, addr)
	return errs.Wrap("close network policy", p.apply(next))
}

// Sync updates the policy to contain exactly these slices. Unchanged elements are not touched.
func (p *Policy) Sync(desired []Slice) error {
	const op = "synchronize network policy"
	next := map[netip.Addr]Slice{}
	for _, s := range desired {
		if err := validateSlice(s); err != nil {
			return errs.Wrap(op, err)
		}
		next[s.Address] = s
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return errs.Wrap(op, p.apply(next))
}

// Unload removes the table, which leaves all traffic unfiltered. It is only called when an ordinary host leaves a
// cluster, after its last slice has exited.
func (p *Policy) Unload() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn.AddTable(table())
	p.conn.DelTable(table())
	p.loaded, p.netboot = nil, nil
	p.slices = map[netip.Addr]Slice{}
	return errs.Wrap("unload network policy", p.conn.Flush())
}

// Check returns an error if the last update failed, or if the table is no longer loaded. The table disappears when
// another process flushes the ruleset. The agent's health check calls Check.
func (p *Policy) Check() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	loaded, err := p.isLoaded()
	if err != nil {
		return errs.E(errs.Unavailable, "check network policy", "%w", err)
	}
	if !loaded {
		return errs.E(errs.Unavailable, "check network policy", "table inet %s is missing", TableName).
			WithHint("another process on this node flushed nftables; restart the agent")
	}
	if p.failed {
		return errs.E(errs.Unavailable, "check network policy", "the last update of table inet %s failed, so edges may be blocked", TableName).
			WithHint("restart the agent")
	}
	return nil
}

// Restore reloads the table with its last content if the table was flushed, and reports whether a reload was
// necessary. Slices cannot reach anything until the content is restored. Restore is meant for ordinary hosts, whose
// own services may flush the ruleset. On a node where a flush is unexpected, use Check to report it instead.
func (p *Policy) Restore() (bool, error) {
	const op = "restore network policy"
	p.mu.Lock()
	defer p.mu.Unlock()
	loaded, err := p.isLoaded()
	if err != nil {
		return false, errs.E(errs.Unavailable, op, "%w", err)
	}
	if loaded && !p.failed {
		return false, nil
	}
	if !loaded {
		if err := p.reload(); err != nil {
			p.loaded = nil
			return false, errs.E(errs.Unavailable, op, "%w", err)
		}
	}
	return true, errs.Wrap(op, p.apply(p.slices))
}

func validateSlice(s Slice) error {
	if !s.Address.Is6() || s.Address.Is4In6() || s.Address.Zone() != "" {
		return errs.E(errs.Invalid, "", "%s is not an IPv6 address", s.Address).WithField("address")
	}
	if !strings.HasPrefix(s.HostIf, SlicePrefix) || len(s.HostIf) >= unix.IFNAMSIZ || len(s.HostIf) == len(SlicePrefix) {
		return errs.E(errs.Invalid, "", "%q must start with %s and have at most %d bytes", s.HostIf, SlicePrefix, unix.IFNAMSIZ-1).
			WithField("host_if")
	}
	if i := slices.IndexFunc(s.Peers, func(a netip.Addr) bool { return !a.Is6() }); i >= 0 {
		return errs.E(errs.Invalid, "", "%s is not an IPv6 address", s.Peers[i]).WithField("peers")
	}
	for _, e := range s.Edges {
		if !e.Producer.Is6() || !e.Consumer.Is6() || e.Producer == e.Consumer {
			return errs.E(errs.Invalid, "", "invalid edge from %s to %s", e.Producer, e.Consumer).WithField("edges")
		}
		if e.Producer != s.Address && e.Consumer != s.Address {
			return errs.E(errs.Invalid, "", "edge from %s to %s does not involve %s", e.Producer, e.Consumer, s.Address).
				WithField("edges")
		}
	}
	return nil
}

// apply updates the kernel's maps to match next. A large update takes several transactions, because the kernel
// rejects a transaction that exceeds the socket buffer. Between those transactions, some slices may have less access
// than they should, but never more.
func (p *Policy) apply(next map[netip.Addr]Slice) error {
	current := p.loaded
	if current == nil {
		var err error
		if current, err = p.read(); err != nil {
			return errs.E(errs.Unavailable, "", "%w", err)
		}
	}
	desired := newElements()
	for _, s := range next {
		a := s.Address.As16()
		desired.sources[string(ifname(s.HostIf))+string(a[:])] = struct{}{}
		for _, e := range s.Edges {
			from, to := e.Producer.As16(), e.Consumer.As16()
			desired.edges[string(from[:])+string(to[:])] = struct{}{}
		}
		for _, peer := range s.Peers {
			b := peer.As16()
			desired.peers[string(a[:])+string(b[:])] = struct{}{}
			desired.peers[string(b[:])+string(a[:])] = struct{}{}
		}
	}
	t := table()
	toEdge := &expr.Verdict{Kind: expr.VerdictGoto, Chain: chainEdge}
	err := p.send(
		mapUpdate{edgesMap(t), current.edges, desired.edges, &expr.Verdict{Kind: expr.VerdictAccept}},
		mapUpdate{peersMap(t), current.peers, desired.peers, &expr.Verdict{Kind: expr.VerdictAccept}},
		mapUpdate{sourcesMap(t), current.sources, desired.sources, toEdge},
	)
	if err != nil {
		p.loaded, p.failed = nil, true
		return errs.E(errs.Unavailable, "", "%w", err)
	}
	p.loaded, p.slices, p.failed = desired, next, false
	return nil
}

const (
	// An element list is a single netlink attribute of at most 64 KiB, and an element takes about 100 bytes.
	elementsPerMessage = 256
	// A transaction is a single message to the kernel, limited to 208 KiB by default.
	elementsPerTransaction = 1024
)

// mapUpdate holds the current and the desired keys of one map.
type mapUpdate struct {
	set              *nftables.Set
	current, desired map[string]struct{}
	verdict          *expr.Verdict
}

// send applies the updates. Deletions are sent before additions, because an address may have been reassigned to a
// new slice.
func (p *Policy) send(updates ...mapUpdate) error {
	queued := 0
	queueDifference := func(update mapUpdate, a, b map[string]struct{}, queue func(*nftables.Set, []nftables.SetElement) error) error {
		var list []nftables.SetElement
		for k := range a {
			if _, ok := b[k]; !ok {
				list = append(list, nftables.SetElement{Key: []byte(k), VerdictData: update.verdict})
			}
		}
		for chunk := range slices.Chunk(list, elementsPerMessage) {
			if err := queue(update.set, chunk); err != nil {
				return fmt.Errorf("%s: %w", update.set.Name, err)
			}
			queued += len(chunk)
			if queued < elementsPerTransaction {
				continue
			}
			if err := p.conn.Flush(); err != nil {
				return fmt.Errorf("%s: %w", update.set.Name, err)
			}
			queued = 0
		}
		return nil
	}
	for _, update := range updates {
		if err := queueDifference(update, update.current, update.desired, p.conn.SetDeleteElements); err != nil {
			return err
		}
	}
	for _, update := range updates {
		if err := queueDifference(update, update.desired, update.current, p.conn.SetAddElements); err != nil {
			return err
		}
	}
	if queued == 0 {
		return nil
	}
	return p.conn.Flush()
}

// read returns the keys that the kernel's maps hold.
func (p *Policy) read() (*elements, error) {
	t := table()
	sources, err := p.readKeys(sourcesMap(t))
	if err != nil {
		return nil, err
	}
	edges, err := p.readKeys(edgesMap(t))
	if err != nil {
		return nil, err
	}
	peers, err := p.readKeys(peersMap(t))
	if err != nil {
		return nil, err
	}
	return &elements{sources, edges, peers}, nil
}

// maxMapReads limits how often readKeys lists a map. A resize takes about as long as one listing.
const maxMapReads = 100

// readKeys returns the keys of one map.
//
// The kernel lists a map in pages, by position in a hash table, and resizes that table in the background after an
// update. A listing that overlaps a resize repeats some keys in place of others. An omitted key would never be
// deleted, so a listing only counts if no key is repeated.
func (p *Policy) readKeys(set *nftables.Set) (map[string]struct{}, error) {
	for range maxMapReads {
		listed, err := p.conn.GetSetElements(set)
		if err != nil {
			return nil, fmt.Errorf("read map %s: %w", set.Name, err)
		}
		keys := make(map[string]struct{}, len(listed))
		for _, element := range listed {
			keys[string(element.Key)] = struct{}{}
		}
		if len(keys) == len(listed) {
			return keys, nil
		}
	}
	return nil, fmt.Errorf("read map %s: it changed during each of %d listings", set.Name, maxMapReads)
}
