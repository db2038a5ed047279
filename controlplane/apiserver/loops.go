package apiserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/pki"
)

// lead does what only the leader does, for each leadership until ctx ends.
func (s *server) lead(ctx context.Context) {
	for {
		l, err := s.host.Barn.WaitLeadership(ctx)
		if err != nil {
			return
		}
		lctx, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(l.Context(), cancel)
		var wg sync.WaitGroup
		for what, loop := range s.leading { // A loop that fails starts again alone.
			wg.Go(func() { s.again(lctx, what, func() error { return loop(lctx) }) })
		}
		wg.Wait() // all of them end with lctx
		stop()
		cancel()
		if ctx.Err() != nil {
			return
		}
	}
}

// errNotReplicated says that this replica has just joined and knows nothing yet.
var errNotReplicated = errors.New("the cluster's record has not arrived yet")

// keepCertificate takes the authorities over when Barn has them, renews this node's own
// certificate when it is due, and tells Barn when its addresses have moved. It looks whenever the cluster's record
// changes, and now and then.
func (s *server) keepCertificate(ctx context.Context) {
	for ctx.Err() == nil {
		changed := s.clusterChanges(ctx)
		err := service.Guard(func() error { return s.ownIdentity(ctx) })
		pause := 30 * time.Second
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errNotReplicated):
			pause = 250 * time.Millisecond
		case err != nil:
			s.log.Warn("this node's identity is not up to date", "err", err)
			pause = time.Second
		case len(s.o.Addresses()) > 1: // Their order changes when a first peer answers, and that peer needs to know soon.
			pause = 3 * time.Second
		}
		changed(pause)
	}
}

// clusterChanges returns a function that waits until the cluster's record changes after this call, for a time at most.
func (s *server) clusterChanges(ctx context.Context) func(time.Duration) {
	sleep := func(most time.Duration) { service.Wait(ctx, most) }
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return sleep
	}
	w, err := s.host.Barn.Watch(ctx, identity.ClusterKey, v.Cursor())
	if err != nil {
		return sleep
	}
	return func(most time.Duration) {
		wctx, cancel := context.WithTimeout(ctx, most)
		defer cancel()
		if _, _, err := w.Next(wctx); err != nil {
			<-wctx.Done() // it was compacted or closed, or the time is over
		}
	}
}

func (s *server) ownIdentity(ctx context.Context) error {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return err
	}
	if !ok {
		return errNotReplicated
	}
	if err := s.host.Issuer.Learn(s.host.Barn); err != nil {
		return err
	}
	if err := s.tellNeighbours(v); err != nil {
		return err
	}
	addrs := s.o.Addresses()
	if _, err := s.host.Issuer.Own(addrs, time.Now()); err != nil {
		return err
	}
	n, ok, err := identity.ReadNode(v, s.host.Node)
	if err != nil || !ok {
		return err
	}
	u := identity.NodeUpdate{
		Name: s.host.Node, Key: s.fingerprint, Addresses: texts(addrs),
		APIPort: port(s.ln.inner.Addr().String()), RaftPort: port(s.o.RaftListen),
	}
	authority := s.host.Issuer.Authority()
	certified := c.Generation > 0 && (n.Authority != authority || n.CA != s.o.Config.CA)
	if !u.Changes(n) && !certified {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.scaled(10*time.Second))
	defer cancel()
	id := apiclient.NewRequestID()
	if s.host.Barn.IsLeader() {
		self := "node:" + s.host.Node
		if certified {
			p := identity.NodeCertified{Name: n.Name, Key: n.Key, Authority: authority, CA: s.o.Config.CA}
			if err := s.host.ProposeAs(ctx, self, identity.CmdNodeCertified, p, "", nil); err != nil || !u.Changes(n) {
				return err
			}
		}
		return s.host.ProposeAs(ctx, self, identity.CmdNodeUpdate, u, id, nil)
	}
	_, conn, err := s.host.Peers.LeaderConn()
	if err != nil {
		return err
	}
	csr, err := pki.Request(s.key)
	if err != nil {
		return err
	}
	_, err = v1.NewJoinServiceClient(conn).Renew(ctx, &v1.RenewRequest{
		Csr: csr, RequestId: id, Addresses: u.Addresses, ApiPort: uint32(u.APIPort), RaftPort: uint32(u.RaftPort),
		Authority: authority, Ca: s.o.Config.CA,
	})
	return err
}

// watchHealth tells the console who leads.
func (s *server) watchHealth(ctx context.Context) {
	last := ""
	for ctx.Err() == nil {
		n, ok := s.host.Peers.LeaderNode()
		voter := false
		for _, m := range s.host.Barn.Members() {
			voter = voter || m.ID == s.member0.RaftID && m.Voter
		}
		if now := fmt.Sprint(n.Name, ok, voter); now != last {
			last = now
			switch {
			case !ok:
				s.status(nodecfg.StateStarting, "looking for a leader", "a majority of the control nodes must be up", nodecfg.DetailCluster, "member")
			case !voter:
				s.status(nodecfg.StateStarting, "catching up", "", nodecfg.DetailCluster, "joining", nodecfg.DetailLeader, n.Name)
			default:
				s.status(nodecfg.StateReady, "replica of cluster "+s.member0.Cluster, "", nodecfg.DetailCluster, "member", nodecfg.DetailLeader, n.Name)
			}
		}
		service.Wait(ctx, 250*time.Millisecond)
	}
}

// handshakeRefused remembers a handshake that failed for a certificate, ours or theirs: a
// machine with a wrong pin is seen here and nowhere else.
func (s *server) handshakeRefused(remote net.Addr, err error) {
	host, kind := accept.ShareOf(remote), "broken off by "
	if isRefusal(err) {
		kind = "refused to "
	}
	if !s.handshakes.Allow(kind+host, time.Now()) {
		s.log.Debug("a handshake failed", "remote", host, "err", err)
		return
	}
	s.log.Info("a handshake failed", "remote", host, "err", err)
	if !s.serving.Load() || !isRefusal(err) {
		return
	}
	ctx, cancel := context.WithTimeout(s.ln.ctx, s.scaled(5*time.Second))
	defer cancel()
	req := &v1.RecordRefusalRequest{What: "handshake", Why: clip(err.Error(), 500), Detail: map[string]string{"remote": host, "asked": s.host.Node}}
	if s.host.Barn.IsLeader() {
		s.host.Away.Record(s.host.Barn.Stats().Applied, req)
	} else if _, conn, cerr := s.host.Peers.LeaderConn(); cerr != nil {
		s.log.Info("the leader was not told of a refused handshake", "remote", host, "err", cerr)
	} else if _, err := v1.NewClusterServiceClient(conn).RecordRefusal(ctx, req); err != nil {
		s.log.Info("the leader was not told of a refused handshake", "remote", host, "err", err)
	}
}

// clip returns up to n bytes of a text.
func clip(s string, n int) string { return strings.ToValidUTF8(s[:min(n, len(s))], "") }

func texts(addrs []netip.Addr) []string {
	out := make([]string, len(addrs))
	for i, a := range addrs {
		out[i] = a.String()
	}
	return out
}

// port is the port of host:port, 0 if there is none.
func port(addr string) uint16 {
	_, p, err := net.SplitHostPort(addr)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return 0
	}
	return uint16(n)
}

func firstOr(list []string, otherwise string) string {
	if len(list) > 0 {
		return list[0]
	}
	return otherwise
}

// followKeys deletes the keys that the cluster gave up from this node's disk. What they sealed there is sealed anew
// first, or the node would not start again.
func (s *server) followKeys(ctx context.Context) error {
	return replica.Whenever(ctx, s.host.Barn, func(c identity.Cluster) error {
		if err := s.host.Issuer.Learn(s.host.Barn); err != nil {
			return err
		}
		return s.host.Keys.Drop(c.Rotation.Forget...)
	})
}

func (s *server) tellNeighbours(v barn.View) error {
	if s.o.OnNeighbours == nil {
		return nil
	}
	const enough = 4
	nodes, err := identity.FirstNodes(v, enough)
	if err != nil {
		return err
	}
	var all []string
	for _, n := range nodes {
		switch {
		case n.Name == s.host.Node || len(n.Addresses) == 0:
		case n.Control():
			all = append(all, replica.APIAddresses(n)[0])
		default:
			all = append(all, net.JoinHostPort(n.Addresses[0], strconv.Itoa(nodecfg.PortMetrics)))
		}
	}
	return s.o.OnNeighbours(all)
}
