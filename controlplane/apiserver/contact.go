package apiserver

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

// contactInterval is how often a replica looks for the others while it misses any.
const contactInterval = 5 * time.Second

var errGivenUp = errors.New("the cluster was recovered without this control node")

// keepContact looks for two causes of silence that do not pass by themselves: addresses have changed, or the cluster was
// recovered without this replica.
func (s *server) keepContact(ctx context.Context) error {
	var announced *v1.ControlLocation
	for ctx.Err() == nil {
		if self := s.location(); !s.host.Barn.IsInContact() || !proto.Equal(self, announced) {
			if err := s.announce(ctx, self); err != nil {
				s.stop(err)
			}
			announced = self
		}
		retry.Sleep(ctx, s.host.TimeScale.Apply(contactInterval))
	}
	return nil
}

// announce tells every address that may lead to a control node where this one is. Its only error is errGivenUp.
func (s *server) announce(ctx context.Context, self *v1.ControlLocation) error {
	peers := s.host.Peers
	g, ctx := errgroup.WithContext(ctx)
	var visited sync.Map
	for _, own := range replica.APIAddresses(identity.Node{Addresses: self.Addresses, APIPort: uint16(self.ApiPort)}) {
		visited.Store(own, true)
	}
	var visit func([]string)
	visit = func(addresses []string) {
		for _, address := range addresses {
			if _, done := visited.LoadOrStore(address, true); done {
				continue
			}
			g.Go(func() error {
				members, err := peers.Announce(ctx, address, self)
				if err == nil {
					visit(members)
					return nil
				}
				givenUp, checkErr := peers.HasGivenUp(ctx, address, s.fingerprint)
				if givenUp {
					return errGivenUp
				}
				s.log.Debug("cannot announce this node", "address", address, "err", errors.Join(err, checkErr))
				return nil
			})
		}
	}
	if s.host.Barn.Rebuilding() != "" { // It knows no members without its log.
		recorded, err := s.recordedAddresses(ctx)
		if err != nil {
			s.log.Warn("cannot read the addresses of the control nodes", "err", err)
		}
		visit(recorded)
	}
	visit(slices.Concat(peers.ControlAddresses(), s.o.Config.Join))
	return g.Wait()
}

func (s *server) recordedAddresses(ctx context.Context) (all []string, _ error) {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	nodes, err := identity.ControlNodes(v)
	for _, n := range nodes {
		all = append(all, replica.APIAddresses(n)...)
	}
	return all, err
}

func (s *server) location() *v1.ControlLocation {
	return &v1.ControlLocation{
		Node: s.o.Config.Node, Addresses: addressStrings(s.o.Addresses()),
		ApiPort: uint32(nodecfg.PortOf(s.ln.inner.Addr().String())), RaftPort: uint32(nodecfg.PortOf(s.o.RaftListen)),
	}
}

// stayOut waits until ctx ends, because a server that exits is restarted. Workers that were off during the recovery would
// obey it. Nothing is stored, so an operator can still start the node on another network and save the lost changes.
func (o *Options) stayOut(ctx context.Context) {
	const hint = "switch it off, or wipe its state disk and join it with a new token"
	o.Log.Error("not serving", "err", errGivenUp, "hint", hint)
	o.Status(nodecfg.Status{State: nodecfg.StateWaiting, Message: errGivenUp.Error(), Hint: hint})
	<-ctx.Done()
}
