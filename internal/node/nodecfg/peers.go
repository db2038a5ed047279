package nodecfg

import (
	"net"
	"net/netip"
)

// LargeCluster is the number of nodes from which the leader batches heartbeats and sends partial peer lists, and
// from which agents keep connections to all control nodes.
const LargeCluster = 100

// ParseAddresses returns the IP addresses in a node's address list, without ports and zones. It skips host names.
func ParseAddresses(texts []string) (addresses []netip.Addr) {
	for _, text := range texts {
		if host, _, err := net.SplitHostPort(text); err == nil {
			text = host
		}
		if a, err := netip.ParseAddr(text); err == nil {
			addresses = append(addresses, a.Unmap().WithZone(""))
		}
	}
	return addresses
}
