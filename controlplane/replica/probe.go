package replica

import (
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/trust/pki"
)

// probeTimeout limits a call to an address that may lead nowhere. It is multiplied by the time scale.
const probeTimeout = 3 * time.Second

// anyControlNode accepts whichever control node answers. Without cert, a call is anonymous, and so succeeds even if that
// node has revoked this one.
func (p *Peers) anyControlNode(cert func() (*tls.Certificate, error)) *tls.Config {
	return pki.ClientTLS(pki.ClientOptions{Roots: p.roots, Certificate: cert, Now: p.now, AllowExpiredCA: true, Trusts: p.trusts})
}

// probe makes a call on a connection of its own.
func (p *Peers) probe(ctx context.Context, address string, config *tls.Config, call func(context.Context, *grpc.ClientConn) error) error {
	ctx, cancel := context.WithTimeout(ctx, p.scale.Apply(probeTimeout))
	defer cancel()
	cc, err := apiclient.Dial(address, credentials.NewTLS(config), "", p.scale, p.options...)
	if err != nil {
		return err
	}
	return errors.Join(call(ctx, cc), cc.Close())
}

// Announce exchanges locations with the control node at an address, and returns where that node expects the members.
func (p *Peers) Announce(ctx context.Context, address string, self *v1.ControlLocation) (members []string, err error) {
	err = p.probe(ctx, address, p.anyControlNode(p.cert), func(ctx context.Context, cc *grpc.ClientConn) error {
		resp, err := v1.NewClusterServiceClient(cc).Announce(ctx, &v1.AnnounceRequest{Location: self})
		if err != nil {
			return err
		}
		members = resp.Members
		return p.Learn(ctx, resp.Location)
	})
	return members, err
}

// HasGivenUp reports whether the control node at an address was recovered without the one that has the given key.
func (p *Peers) HasGivenUp(ctx context.Context, address, key string) (givenUp bool, err error) {
	err = p.probe(ctx, address, p.anyControlNode(nil), func(ctx context.Context, cc *grpc.ClientConn) error {
		resp, err := v1.NewJoinServiceClient(cc).CheckKey(ctx, &v1.CheckKeyRequest{Key: key})
		givenUp = resp.GetGivenUp()
		return err
	})
	return givenUp, err
}

// Responds reports whether a server with the node's key is at any of its addresses, even with an invalid certificate.
func (p *Peers) Responds(ctx context.Context, n identity.Node) bool {
	var responds atomic.Bool
	var wg sync.WaitGroup
	for _, address := range APIAddresses(p.locations.apply(n)) {
		wg.Go(func() {
			var server peer.Peer
			err := p.probe(ctx, address, pki.ClientTLS(pki.ClientOptions{KeyPin: n.Key}), func(ctx context.Context, cc *grpc.ClientConn) error {
				_, err := v1.NewJoinServiceClient(cc).Clock(ctx, &v1.ClockRequest{}, grpc.Peer(&server))
				return err
			})
			if err == nil || server.AuthInfo != nil {
				responds.Store(true)
			}
		})
	}
	wg.Wait()
	return responds.Load()
}
