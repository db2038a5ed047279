package egress

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
)

// connectTimeout bounds the search for a name's addresses and each attempt to connect.
const connectTimeout = 10 * time.Second

// metadata are the addresses of cloud services that give a machine's credentials to any program on it. Most clouds use
// 169.254.169.254, which is closed because it is link-local; these are the others.
var metadata = []netip.Addr{netip.MustParseAddr("fd00:ec2::254"), netip.MustParseAddr("fd20:ce::254"), netip.MustParseAddr("168.63.129.16"), netip.MustParseAddr("100.100.100.200")}

// Dialer makes the connections of one slice.
type Dialer struct {
	Herd string
	// Hosts are what the pipeline names, as host:port or *.suffix:port.
	Hosts []string
	// AnyHost is for a batch job, which names none. Only Rules decide then.
	AnyHost bool
	Rules   Rules
	// Inside reports whether an address belongs to a node or a slice. Rules for names never allow such an address.
	Inside func(netip.Addr) bool
	// Through has another process connect, whose network is the machine's; nil: this one does.
	Through *Relay
	// Own makes the connections to addresses that the node itself answers, and reports false for all others. It may be nil.
	Own func(ctx context.Context, address string) (net.Conn, bool, error)
	// Lookup finds the addresses of a name; nil: the machine's resolver.
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error)
}

// Dial connects to host:port.
//
// Errors: Denied where the pipeline or the herd does not allow it, with the command that would.
func (d *Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	const op = "connect"
	if d.Own != nil {
		if c, ok, err := d.Own(ctx, address); ok {
			return c, err
		}
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	if !d.AnyHost && !d.names(host, port) {
		return nil, errs.E(errs.Denied, op, "the pipeline does not name %s", address).
			WithHint("it may connect to %s", strings.Join(d.Hosts, ", "))
	}
	if d.Through != nil {
		return d.Through.dial(ctx, d, address)
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	addrs, err := d.lookup(ctx, host)
	if err == nil && len(addrs) == 0 {
		err = fmt.Errorf("%s has no address", host)
	}
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	number, err := net.DefaultResolver.LookupPort(ctx, "tcp", port)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	var all error
	for _, a := range addrs {
		to := netip.AddrPortFrom(a.Unmap().WithZone(""), uint16(number))
		if err := d.allowed(host, port, to); err != nil {
			all = errors.Join(all, err)
			continue
		}
		var plain net.Dialer
		c, err := plain.DialContext(ctx, "tcp", to.String())
		if err == nil {
			return c, nil
		}
		all = errors.Join(all, errs.E(errs.Unavailable, op, "%w", err))
	}
	return nil, all
}

// names reports whether the pipeline names an address, itself or by the end of its name.
func (d *Dialer) names(host, port string) bool {
	return slices.ContainsFunc(d.Hosts, func(h string) bool {
		return strings.EqualFold(h, net.JoinHostPort(host, port)) || strings.HasPrefix(h, "*.") && Rules{Rule(h)}.Host(host, port)
	})
}

func (d *Dialer) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{a}, nil
	}
	if d.Lookup != nil {
		return d.Lookup(ctx, host)
	}
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// allowed judges one address of a name.
func (d *Dialer) allowed(host, port string, to netip.AddrPort) error {
	const op = "connect"
	if d.Rules.Address(to, true) {
		return nil // an operator allowed this address and port
	}
	a := to.Addr()
	if d.closed(a) {
		return errs.E(errs.Denied, op, "%s leads to %s, which is an address of the machine or the cluster", host, a).
			WithHint("an admin can allow that service: runink herd egress allow %s %s", d.Herd, to)
	}
	if d.Rules.Host(host, port) || d.Rules.Address(to, false) {
		return nil
	}
	return errs.E(errs.Denied, op, "herd %s may not connect to %s", d.Herd, net.JoinHostPort(host, port)).
		WithHint("%s", Command(d.Herd, net.JoinHostPort(host, port)))
}

// closed reports whether no name opens an address.
func (d *Dialer) closed(a netip.Addr) bool {
	return a.IsLoopback() || a.IsUnspecified() || a.IsLinkLocalUnicast() || a.IsMulticast() || slices.Contains(metadata, a) ||
		d.Inside != nil && d.Inside(a)
}

// Command is what allows a herd to connect to an address.
func Command(herd, address string) string {
	return fmt.Sprintf("an admin can allow it: runink herd egress allow %s %s", herd, address)
}
