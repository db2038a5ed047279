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
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodeclock"
	"github.com/runink/runink/internal/pki"
)

// When a control node first compares clocks, and how often then, before the time scale.
const (
	clockFirst = 3 * time.Second
	clockEvery = 30 * time.Second
)

// compareClocks has this node hear the cluster's time where no session of an agent brings it:
// on a node that is no worker, from the leader, who hears this node's in turn; and on one that
// finds no leader, or whose agent has no session, from another control node that has a leader. The clock
// of such a node may be so far behind that its own certificate has ended for all others, or so far ahead
// that it takes theirs for ended.
func (s *server) compareClocks(ctx context.Context) {
	for pause := clockFirst; ; pause = clockEvery {
		service.Wait(ctx, s.scaled(pause))
		if ctx.Err() != nil {
			return
		}
		if err := s.compareClock(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("this node's clock was compared with nobody's", "err", err)
		}
	}
}

func (s *server) compareClock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.scaled(10*time.Second))
	defer cancel()
	leader, ok := s.host.Peers.LeaderNode()
	switch {
	case ok && (leader.Name == s.host.Node || s.o.Config.Role.Worker() && s.o.AgentHearsTime()):
		return nil
	case ok && !s.o.Config.Role.Worker():
		conn, err := s.host.Peers.Conn(leader.Name)
		if err != nil {
			return err
		}
		_, err = s.askClock(ctx, conn)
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
			if led, err := s.askStranger(ctx, addr); led || ctx.Err() != nil {
				return err
			}
		}
	}
	return errs.E(errs.Unavailable, "compare clocks", "no control node was found that has a leader")
}

// askStranger asks without this node's certificate, and whatever the dates of the other's are.
func (s *server) askStranger(ctx context.Context, addr string) (led bool, err error) {
	cfg := pki.ClientTLS(pki.ClientOptions{Roots: s.o.NodeDir.Roots, Trusts: s.o.NodeDir.Trusts})
	conn, err := apiclient.Dial(addr, credentials.NewTLS(cfg), "", s.o.Config.TimeScale)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	return s.askClock(ctx, conn)
}

// askClock hears what another control node's clock shows, if that is the cluster's time.
func (s *server) askClock(ctx context.Context, conn grpc.ClientConnInterface) (led bool, err error) {
	asked := nodeclock.Machine{}.Boot()
	resp, err := v1.NewJoinServiceClient(conn).Clock(ctx, &v1.ClockRequest{Now: timestamppb.Now()})
	if err != nil {
		return false, err
	}
	if resp.GetLed() {
		s.o.ClusterTime(nodeclock.Heard(resp.GetNow().AsTime(), asked, nodeclock.Machine{}.Boot(), resp.GetConfirmed()))
	}
	return resp.GetLed(), nil
}
