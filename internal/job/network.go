package job

import (
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// Addresses inside the network of each job.
const (
	// StepPort is where the first process of a job serves StepService, on each of its nodes.
	StepPort   = "7466"
	LocalSteps = "127.0.0.1:" + StepPort
	// Proxy is the HTTP proxy of a job whose herd has an allow-list.
	Proxy = "127.0.0.1:7467"
	// EgressSocket is where the proxy asks the agent for connections.
	EgressSocket = "@runink-egress"
)

// The networks that a partition can give to its jobs, beside one of their own.
const (
	OpenNetwork = "open"
	NodeNetwork = "node"
)

// Forward makes a server outside the cluster reachable for programs that know no proxy, such as the clients of licence
// servers. Inside the job its name resolves to a loopback address.
type Forward struct {
	Host  string
	Local netip.AddrPort
}

// Forwards returns one Forward for each rule of an allow-list with a plain name and a port that a user may listen on.
func Forwards(rules []string) (out []Forward) {
	const firstUserPort = 1024
	addrs, next := map[string]netip.Addr{}, netip.AddrFrom4([4]byte{127, 1, 0, 1})
	for _, rule := range rules {
		host, text, splitErr := net.SplitHostPort(strings.ToLower(rule))
		port, portErr := strconv.ParseUint(text, 10, 16)
		_, notAddress := netip.ParseAddr(host)
		if splitErr != nil || portErr != nil || port < firstUserPort || notAddress == nil || strings.ContainsAny(host, "*/") || host == "localhost" {
			continue
		}
		if !addrs[host].IsValid() {
			addrs[host], next = next, next.Next()
		}
		out = append(out, Forward{host, netip.AddrPortFrom(addrs[host], uint16(port))})
	}
	return out
}

// NodeAddress returns the address of one of a job's nodes inside the job, by its position. routable is
// JobLaunch.routable_addresses. Without those, all jobs use the same addresses, which package netpol gives them.
func NodeAddress(routable []string, nodes, position int) string {
	switch {
	case position < len(routable):
		return routable[position]
	case nodes == 1:
		return "127.0.0.1"
	}
	return netip.AddrFrom4([4]byte{198, 18, byte((position + 1) >> 8), byte(position + 1)}).String()
}
