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

// connectTimeout limits name resolution and the connection attempts.
const connectTimeout = 10 * time.Second

// metadataAddrs lists the cloud metadata services, which give a machine's credentials to any process on it. Most
// clouds use 169.254.169.254, which is already blocked as a link-local address. These are the others.
var metadataAddrs = []netip.Addr{netip.MustParseAddr("fd00:ec2::254"), netip.MustParseAddr("fd20:ce::254"), netip.MustParseAddr("168.63.129.16"), netip.MustParseAddr("100.100.100.200")}

// Dialer opens outbound connections on behalf of one slice.
type Dialer struct {
	Herd string
	// Hosts lists the destinations that the pipeline declares, as host:port or *.suffix:port.
	Hosts []string
	// AnyHost disables the check against Hosts, so that only Rules restrict the destinations. It is set for batch
	// jobs, which declare no hosts.
	AnyHost bool
	Rules   Rules
	// IsInternal reports whether an address belongs to a node or a slice. Host name rules never allow such an address.
	IsInternal func(netip.Addr) bool
	// LookupInternal, if set, is asked about the addresses that IsInternal does not know. If it fails, so does the
	// connection.
	LookupInternal func(context.Context, netip.Addr) (bool, error)
	// Relay, if set, delegates connecting to another process, which runs in the machine's network namespace.
	Relay *Relay
	// DialLocal, if set, connects to addresses that the node itself serves. It returns false for all other addresses.
	DialLocal func(ctx context.Context, address string) (net.Conn, bool, error)
	// Lookup resolves a host name. If nil, the machine's resolver is used.
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error)
}

// Dial connects to address, which has the form host:port.
//
// It returns Denied if the pipeline or the herd does not allow the address, with a hint on how to allow it.
func (d *Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	const op = "connect"
	if d.DialLocal != nil {
		if c, ok, err := d.DialLocal(ctx, address); ok {
			return c, err
		}
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	if !d.AnyHost && !d.isDeclared(host, port) {
		return nil, errs.E(errs.Denied, op, "the pipeline does not declare %s", address).
			WithHint("the pipeline may connect to %s", strings.Join(d.Hosts, ", "))
	}
	if d.Relay != nil {
		return d.Relay.dial(ctx, d, address)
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
	portNumber, err := net.DefaultResolver.LookupPort(ctx, "tcp", port)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	var dialErrs error
	for _, a := range addrs {
		dest := netip.AddrPortFrom(a.Unmap().WithZone(""), uint16(portNumber))
		if err := d.checkAddress(ctx, host, port, dest); err != nil {
			dialErrs = errors.Join(dialErrs, err)
			continue
		}
		var netDialer net.Dialer
		c, err := netDialer.DialContext(ctx, "tcp", dest.String())
		if err == nil {
			return c, nil
		}
		dialErrs = errors.Join(dialErrs, errs.E(errs.Unavailable, op, "%w", err))
	}
	return nil, dialErrs
}

// isDeclared reports whether the pipeline declares host:port, either exactly or with a wildcard.
func (d *Dialer) isDeclared(host, port string) bool {
	return slices.ContainsFunc(d.Hosts, func(h string) bool {
		return strings.EqualFold(h, net.JoinHostPort(host, port)) || strings.HasPrefix(h, "*.") && Rules{Rule(h)}.MatchesHost(host, port)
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

// checkAddress returns an error unless the slice may connect to dest, which is one of the addresses of host.
func (d *Dialer) checkAddress(ctx context.Context, host, port string, dest netip.AddrPort) error {
	const op = "connect"
	if d.Rules.MatchesAddress(dest, true) {
		return nil // an operator allowed exactly this address and port
	}
	a := dest.Addr()
	restricted := d.isRestricted(a)
	if !restricted && d.LookupInternal != nil {
		var err error
		if restricted, err = d.LookupInternal(ctx, a); err != nil {
			return err
		}
	}
	if restricted {
		return errs.E(errs.Denied, op, "%s resolves to %s, which is an address of the machine or the cluster", host, a).
			WithHint("an admin can allow that service: runink herd egress allow %s %s", d.Herd, dest)
	}
	if d.Rules.MatchesHost(host, port) || d.Rules.MatchesAddress(dest, false) {
		return nil
	}
	return errs.E(errs.Denied, op, "herd %s may not connect to %s", d.Herd, net.JoinHostPort(host, port)).
		WithHint("%s", AllowHint(d.Herd, net.JoinHostPort(host, port)))
}

// isRestricted reports whether a is restricted. A restricted address is allowed only by a rule with its exact IP
// address and port.
func (d *Dialer) isRestricted(a netip.Addr) bool {
	return a.IsLoopback() || a.IsUnspecified() || a.IsLinkLocalUnicast() || a.IsMulticast() || slices.Contains(metadataAddrs, a) ||
		d.IsInternal != nil && d.IsInternal(a)
}

// AllowHint returns a hint with the command that allows herd to connect to address.
func AllowHint(herd, address string) string {
	return fmt.Sprintf("an admin can allow it: runink herd egress allow %s %s", herd, address)
}
