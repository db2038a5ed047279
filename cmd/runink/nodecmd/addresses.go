package nodecmd

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/agent"
	"github.com/runink/runink/cmd/runink/nodecmd/nodeaddr"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/netpol"
)

// addressSource specifies where a node process gets the node's own addresses.
type addressSource struct {
	advertised []string // if set, these are the only addresses, in this order
	netFile    string   // written by netd; if it is missing, the interfaces are queried
	dir        pki.NodeDir
}

// addresses returns a function that lists the addresses at which other machines can reach this one, best first. The
// result can change over time.
func (s addressSource) addresses(cfg nodecfg.Config, log *slog.Logger) func() []netip.Addr {
	if len(s.advertised) > 0 {
		var all []netip.Addr
		for _, text := range s.advertised {
			if a, err := netip.ParseAddr(text); err != nil {
				log.Error("invalid advertised address", "advertise", text, "err", err)
			} else {
				all = append(all, a)
			}
		}
		return func() []netip.Addr { return all }
	}
	chooser := &nodeaddr.Chooser{
		Subnet: cfg.Subnet, Timeout: max(cfg.TimeScale, 1).Apply(2 * time.Second),
		Peers: func() []string { return s.peers(cfg, log) },
	}
	return func() []netip.Addr {
		state, err := nodecfg.LoadNet(s.netFile)
		if err != nil {
			return chooser.Order(interfaceAddresses(log))
		}
		var all []nodeaddr.Address
		for _, a := range state.Addresses {
			all = append(all, nodeaddr.Address{Interface: a.Interface, IP: a.Address.Addr().WithZone("")})
		}
		return chooser.Order(all)
	}
}

// reportUnusedSubnet configures the agent to report when cluster traffic falls back to a network other than subnet.
func reportUnusedSubnet(c *agent.Config, subnet netip.Prefix) {
	failing, addresses := c.Failing, c.Addresses
	c.Failing = func() []string {
		if !subnet.IsValid() || slices.ContainsFunc(nodecfg.ParseAddresses(addresses()), subnet.Contains) {
			return failing()
		}
		return append(failing(), "the node has no address in runink.subnet="+subnet.String()+", so cluster traffic uses another network")
	}
}

func (s addressSource) peers(cfg nodecfg.Config, log *slog.Logger) []string {
	known, err := s.dir.ControlNodes()
	if err != nil {
		log.Warn("cannot read the addresses of the control nodes", "err", err)
	}
	text, err := os.ReadFile(neighboursFile(s.dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the addresses of other nodes", "err", err)
	}
	return slices.Concat(known.Addresses(cfg.Join), strings.Fields(string(text)))
}

// neighboursFile returns the path of the file that lists other nodes' addresses. The server on a control node writes
// the file. It is needed because the first node of a cluster has no join addresses, and so would know of no peer to
// connect to.
func neighboursFile(dir pki.NodeDir) string { return dir.Path("neighbours") }

// saveNeighbours writes the neighbours file if its content has changed.
func saveNeighbours(dir pki.NodeDir, neighbours []string) error {
	text := strings.Join(neighbours, "\n")
	if old, err := os.ReadFile(neighboursFile(dir)); string(old) == text && (err == nil || errors.Is(err, fs.ErrNotExist)) {
		return nil
	}
	return fsx.WriteFileAtomic(neighboursFile(dir), []byte(text), 0o600)
}

// interfaceAddresses returns the global addresses of an ordinary host, IPv4 first. It skips Runink's own interfaces,
// whose addresses belong to slices.
func interfaceAddresses(log *slog.Logger) (all []nodeaddr.Address) {
	ifs, err := net.Interfaces()
	if err != nil {
		log.Error("cannot list interfaces", "err", err)
		return nil
	}
	for _, i := range ifs {
		if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagLoopback != 0 || i.Name == netpol.WireGuardDevice || strings.HasPrefix(i.Name, netpol.SlicePrefix) {
			continue
		}
		addrs, err := i.Addrs()
		if err != nil {
			continue // the interface has been removed
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
				all = append(all, nodeaddr.Address{Interface: i.Name, IP: p.Addr()})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b nodeaddr.Address) int { return cmp.Compare(a.IP.BitLen(), b.IP.BitLen()) })
	return all
}
