package apiserver

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// The delay before a control node's first clock comparison, and the interval between later ones. Both are multiplied
// by the time scale.
const (
	firstClockCheck    = 3 * time.Second
	clockCheckInterval = 30 * time.Second
)

// compareClocks periodically fetches the cluster time when this node does not receive it through an agent session.
// There are two such cases:
//   - This control node is not a worker. It then queries the leader, and the leader learns this node's time from the
//     same call.
//   - This node knows no leader, or its agent has no session. It then queries another control node that has a
//     leader, because a wrong clock on this node may be the cause. If the clock is far behind, all other nodes
//     consider this node's certificate expired. If the clock is far ahead, this node considers their certificates
//     expired.
func (s *server) compareClocks(ctx context.Context) {
	for delay := firstClockCheck; ; delay = clockCheckInterval {
		retry.Sleep(ctx, s.o.Config.TimeScale.Apply(delay))
		if ctx.Err() != nil {
			return
		}
		if err := s.compareClock(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("cannot compare this node's clock with another control node", "err", err)
		}
	}
}

func (s *server) compareClock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.o.Config.TimeScale.Apply(10*time.Second))
	defer cancel()
	leader, ok := s.host.Peers.LeaderNode()
	switch {
	case ok && (leader.Name == s.host.Node || s.o.Config.Role.Worker() && s.o.AgentReceivesTime()):
		return nil
	case ok && !s.o.Config.Role.Worker():
		conn, err := s.host.Peers.Conn(leader.Name)
		if err != nil {
			return err
		}
		_, err = s.queryClock(ctx, conn)
		return err
	}
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	nodes, err := identity.ControlNodes(v)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		if n.Name == s.host.Node {
			continue
		}
		for _, addr := range replica.APIAddresses(n) {
			if hasLeader, err := s.queryClockAnonymously(ctx, addr); hasLeader || ctx.Err() != nil {
				return err
			}
		}
	}
	return errs.E(errs.Unavailable, "compare clocks", "no reachable control node has a leader")
}

// queryClockAnonymously calls queryClock without presenting this node's certificate, and ignores the validity period
// of the peer's certificate.
func (s *server) queryClockAnonymously(ctx context.Context, addr string) (hasLeader bool, err error) {
	cfg := pki.ClientTLS(pki.ClientOptions{Roots: s.o.NodeDir.Roots, Trusts: s.o.NodeDir.Trusts})
	conn, err := apiclient.Dial(addr, credentials.NewTLS(cfg), "", s.o.Config.TimeScale, s.o.dialOptions()...)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	return s.queryClock(ctx, conn)
}

// queryClock reads another control node's clock. If that node has a leader, the reading is the cluster time and is
// passed to Options.ClusterTime.
func (s *server) queryClock(ctx context.Context, conn grpc.ClientConnInterface) (hasLeader bool, err error) {
	sent := nodeclock.Machine{}.Boot()
	resp, err := v1.NewJoinServiceClient(conn).Clock(ctx, &v1.ClockRequest{Now: timestamppb.Now()})
	if err != nil {
		return false, err
	}
	if resp.GetLed() {
		s.o.ClusterTime(nodeclock.NewReading(resp.GetNow().AsTime(), sent, nodeclock.Machine{}.Boot(), resp.GetConfirmed()))
	}
	return resp.GetLed(), nil
}
