package egress

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
)

// Relay asks another process to connect. `runink dev` needs it: its node runs in a network namespace without a route to
// the outside, and the process that started the node is in the host's namespace.
type Relay struct{ conn *net.UnixConn }

// NewRelay returns the one that f leads to, an end of Pair.
func NewRelay(f *os.File) (*Relay, error) {
	c, err := net.FileConn(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	u, ok := c.(*net.UnixConn)
	if !ok {
		return nil, errors.New("the relay is no Unix socket")
	}
	return &Relay{conn: u}, nil
}

// relayed is what the other process is asked: all that it needs to decide.
type relayed struct {
	Herd    string   `json:"herd"`
	Hosts   []string `json:"hosts"`
	Rules   Rules    `json:"rules"`
	Address string   `json:"address"`
}

func (r *Relay) dial(ctx context.Context, d *Dialer, address string) (net.Conn, error) {
	c, err := connector.Ask(ctx, r.conn, relayed{Herd: d.Herd, Hosts: []string{address}, Rules: d.Rules, Address: address}, address)
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
		return nil, errs.E(errs.Denied, "", "%w", e.Err).WithHint("%s", e.Hint)
	}
	if err != nil {
		return nil, errs.E(errs.Unavailable, "connect", "%w", err)
	}
	return c, nil
}

// ServeRelay makes the connections that a Relay asks for, until ctx ends or nobody asks any more. The machine's own
// addresses are closed to names, as on a node.
func ServeRelay(ctx context.Context, c *net.UnixConn) {
	serve(ctx, c, func(request []byte) (*Dialer, string, error) {
		var r relayed
		err := json.Unmarshal(request, &r)
		return &Dialer{Herd: r.Herd, Hosts: r.Hosts, Rules: r.Rules, Inside: ofMachine()}, r.Address, err
	}, func(error) {}) // who asked hears of it
}

// ofMachine tells the addresses that this machine has at the moment.
func ofMachine() func(netip.Addr) bool {
	var own []netip.Addr
	all, err := net.InterfaceAddrs()
	if err != nil {
		return func(netip.Addr) bool { return true } // not known: none is opened
	}
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, p.Addr())
		}
	}
	return func(a netip.Addr) bool { return slices.Contains(own, a) }
}
