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
	"github.com/runink/runink/controlplane/services/cluster"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// lead runs the leader-only loops whenever this replica is the leader, until ctx ends.
func (s *server) lead(ctx context.Context) {
	for {
		l, err := s.host.Barn.WaitLeadership(ctx)
		if err != nil {
			return
		}
		lctx, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(l.Context(), cancel)
		if s.awaitMigration(lctx) == nil {
			s.runLeaderLoops(lctx)
		}
		stop()
		cancel()
		if ctx.Err() != nil {
			return
		}
	}
}

// runLeaderLoops returns when ctx has ended. A loop that fails is restarted without affecting the others.
func (s *server) runLeaderLoops(ctx context.Context) {
	var wg sync.WaitGroup
	for name, loop := range s.leaderLoops {
		wg.Go(func() { s.retryLoop(ctx, name, func() error { return loop(ctx) }) })
	}
	wg.Wait()
}

// errNotReplicated means that this replica has just joined and has not received any state yet.
var errNotReplicated = errors.New("the cluster record has not been replicated yet")

// maintainIdentity keeps this node's identity up to date: it loads the CAs once Barn has them, renews the node's
// certificate when it is due, and records address changes in Barn. It runs whenever the cluster record changes, and
// also periodically.
func (s *server) maintainIdentity(ctx context.Context) {
	for ctx.Err() == nil {
		waitForChange := s.watchClusterRecord(ctx)
		err := service.CatchPanic(func() error { return s.updateIdentity(ctx) })
		delay := 30 * time.Second
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errNotReplicated):
			delay = 250 * time.Millisecond
		case err != nil:
			s.log.Warn("cannot update this node's identity", "err", err)
			delay = time.Second
		case len(s.o.Addresses()) > 1:
			// Check again soon if the node has several addresses. They are reordered when the first peer responds,
			// and that peer needs to learn the new order.
			delay = 3 * time.Second
		}
		waitForChange(delay)
	}
}

// watchClusterRecord returns a function that blocks until the cluster record has changed since this call, or until
// the given timeout expires.
func (s *server) watchClusterRecord(ctx context.Context) func(time.Duration) {
	sleep := func(timeout time.Duration) { retry.Sleep(ctx, timeout) }
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return sleep
	}
	w, err := s.host.Barn.Watch(ctx, identity.ClusterKey, v.Cursor())
	if err != nil {
		return sleep
	}
	return func(timeout time.Duration) {
		wctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if _, _, err := w.Next(wctx); err != nil {
			<-wctx.Done() // the watch was compacted or closed, or the timeout expired; wait out any remaining timeout
		}
	}
}

func (s *server) updateIdentity(ctx context.Context) error {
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
	if err := s.host.Issuer.Sync(s.host.Barn); err != nil {
		return err
	}
	if err := s.reportNeighbours(v); err != nil {
		return err
	}
	addrs := s.o.Addresses()
	if _, err := s.host.Issuer.RenewIfDue(addrs, time.Now()); err != nil {
		return err
	}
	n, ok, err := identity.ReadNode(v, s.host.Node)
	if err != nil || !ok {
		return err
	}
	if err := s.repairRaftID(n); err != nil {
		return err
	}
	u := identity.NodeUpdate{
		Name: s.host.Node, Key: s.fingerprint, Addresses: addressStrings(addrs),
		APIPort: nodecfg.PortOf(s.ln.inner.Addr().String()), RaftPort: nodecfg.PortOf(s.o.RaftListen),
	}
	authority := s.host.Issuer.Authority()
	issuerChanged := c.Generation > 0 && (n.Authority != authority || n.CA != s.o.Config.CA)
	if !u.Changes(n) && !issuerChanged {
		return nil
	}
	if err := s.checkMigrated(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.Config.TimeScale.Apply(10*time.Second))
	defer cancel()
	id := apiclient.NewRequestID()
	if s.host.Barn.IsLeader() {
		ctx := barn.Essential(ctx) // like the Renew call of a follower
		self := "node:" + s.host.Node
		if issuerChanged {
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

// repairRaftID restarts a replica whose stored ID is damaged. Such a replica follows a leader, but can never become one.
// The record alone is no proof, because it may be outdated.
func (s *server) repairRaftID(n identity.Node) error {
	if n.RaftID == s.membership.RaftID || n.RaftID == "" || n.Key != s.fingerprint {
		return nil
	}
	generation, err := s.o.NodeDir.Generation()
	if err != nil || generation != n.Generation {
		return err
	}
	m, err := s.o.NodeDir.Member()
	if err != nil {
		return err
	}
	s.log.Error("this node's replica ID is damaged, and is restored; check its disk", "replica", m.RaftID)
	m.RaftID = n.RaftID
	if err := s.o.NodeDir.SaveMember(m); err != nil {
		return err
	}
	s.stop(new(restart))
	return nil
}

// watchHealth reports the current leader and this replica's membership to the console.
func (s *server) watchHealth(ctx context.Context) {
	last := ""
	for ctx.Err() == nil {
		n, ok := s.host.Peers.LeaderNode()
		member, damage := cluster.HasJoined(s.host.Barn), s.host.Barn.Rebuilding()
		migration := s.checkMigrated(ctx)
		if current := fmt.Sprint(n.Name, ok, member, damage, migration); current != last {
			last = current
			switch {
			case damage != "":
				s.status(nodecfg.StateStarting, "the state is damaged: "+damage, "a leader sends a new copy; if this lasts, run `runink doctor`", nodecfg.DetailCluster, nodecfg.ClusterDamaged)
			case migration != nil:
				s.status(nodecfg.StateStarting, migration.Error(), errs.HintOf(migration), nodecfg.DetailCluster, "member")
			case !ok:
				s.status(nodecfg.StateStarting, "looking for a leader", "a majority of the control nodes must be up", nodecfg.DetailCluster, "member")
			case !member:
				s.status(nodecfg.StateStarting, "catching up", "", nodecfg.DetailCluster, "joining", nodecfg.DetailLeader, n.Name)
			default:
				s.status(nodecfg.StateReady, "replica of cluster "+s.membership.Cluster, "", nodecfg.DetailCluster, "member", nodecfg.DetailLeader, n.Name)
			}
		}
		retry.Sleep(ctx, 250*time.Millisecond)
	}
}

// handshakeFailed logs a failed handshake. If the cause was a certificate, either this node's or the client's, it
// also reports the failure to the leader. A machine with a wrong CA pin never gets past the handshake, so this
// report is the cluster's only record of it.
func (s *server) handshakeFailed(remote net.Addr, err error) {
	host, kind := accept.LimitKey(remote), "aborted by "
	if isCertificateError(err) {
		kind = "rejected for "
	}
	if !s.handshakeLogLimit.Allow(kind+host, time.Now()) {
		s.log.Debug("TLS handshake failed", "remote", host, "err", err)
		return
	}
	s.log.Info("TLS handshake failed", "remote", host, "err", err)
	if !s.serving.Load() || !isCertificateError(err) {
		return
	}
	ctx, cancel := context.WithTimeout(s.ln.ctx, s.o.Config.TimeScale.Apply(5*time.Second))
	defer cancel()
	req := &v1.RecordRefusalRequest{What: "handshake", Why: truncate(err.Error(), 500), Detail: map[string]string{"remote": host, "asked": s.host.Node}}
	if s.host.Barn.IsLeader() {
		s.host.Rejections.Record(s.host.Barn.Stats().Applied, req)
	} else if _, conn, cerr := s.host.Peers.LeaderConn(); cerr != nil {
		s.log.Info("cannot report a rejected handshake to the leader", "remote", host, "err", cerr)
	} else if _, err := v1.NewClusterServiceClient(conn).RecordRefusal(ctx, req); err != nil {
		s.log.Info("cannot report a rejected handshake to the leader", "remote", host, "err", err)
	}
}

// truncate returns at most the first n bytes of s, as valid UTF-8.
func truncate(s string, n int) string { return strings.ToValidUTF8(s[:min(n, len(s))], "") }

func addressStrings(addrs []netip.Addr) []string {
	out := make([]string, len(addrs))
	for i, a := range addrs {
		out[i] = a.String()
	}
	return out
}

func firstOr(list []string, fallback string) string {
	if len(list) > 0 {
		return list[0]
	}
	return fallback
}

// dropRetiredKeys deletes from this node's disk the keys that the cluster has retired. Local files that were sealed
// with those keys are resealed first, because the node could not restart otherwise.
func (s *server) dropRetiredKeys(ctx context.Context) error {
	return replica.WatchCluster(ctx, s.host.Barn, func(c identity.Cluster) error {
		if err := s.host.Issuer.Sync(s.host.Barn); err != nil {
			return err
		}
		return s.host.Keys.Drop(c.Rotation.Forget...)
	})
}

func (s *server) reportNeighbours(v barn.View) error {
	if s.o.OnNeighbours == nil {
		return nil
	}
	const maxNeighbours = 4
	nodes, err := identity.FirstNodes(v, maxNeighbours)
	if err != nil {
		return err
	}
	var neighbours []string
	for _, n := range nodes {
		switch {
		case n.Name == s.host.Node || len(n.Addresses) == 0:
		case n.Control():
			neighbours = append(neighbours, replica.APIAddresses(n)[0])
		default:
			neighbours = append(neighbours, net.JoinHostPort(n.Addresses[0], strconv.Itoa(nodecfg.PortMetrics)))
		}
	}
	return s.o.OnNeighbours(neighbours)
}
