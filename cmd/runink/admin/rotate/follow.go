package rotate

import (
	"context"
	"crypto/tls"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

const (
	followInterval = 10 * time.Second
	followTimeout  = 3 * time.Second
)

// Follower keeps a boot server's trust up to date while it runs. It keeps what it learns in memory too, because a
// service's configuration may be read-only.
type Follower struct {
	// Options holds the initial pin. Do not use the field after the first call of a method.
	Options pki.ClientOptions
	// Save stores a change for the next start; see UpdateTrust.
	Save      func(*v1.ClusterStatusResponse) error
	TimeScale retry.Scale
	Log       *slog.Logger

	mu      sync.Mutex
	revoked pki.Revoked
}

// TLS returns a configuration that verifies each new connection against the latest pin and revocations.
func (f *Follower) TLS() *tls.Config {
	config := pki.ClientTLS(f.Options)
	config.VerifyConnection = func(s tls.ConnectionState) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		if err := pki.ClientTLS(f.Options).VerifyConnection(s); err != nil {
			return err
		}
		for _, c := range s.PeerCertificates {
			if key := pki.CertFingerprint(c); slices.Contains(f.revoked.Keys, key) {
				return errs.E(errs.Unauthenticated, "verify certificate", "key %s was revoked", key)
			}
		}
		return nil
	}
	return config
}

// Run calls Update regularly until ctx is done.
func (f *Follower) Run(ctx context.Context, api *apiclient.Client) {
	for retry.Sleep(ctx, max(f.TimeScale, 1).Apply(followInterval)) == nil {
		f.Update(ctx, api)
	}
}

// Update asks every control node, because the ones that a recovery has given up may respond, and have a leader too.
func (f *Follower) Update(ctx context.Context, api *apiclient.Client) {
	ctx, cancel := context.WithTimeout(ctx, max(f.TimeScale, 1).Apply(followTimeout))
	defer cancel()
	err := api.ForEachNode(func(node grpc.ClientConnInterface) {
		trust, err := v1.NewMachineServiceClient(node).GetTrust(ctx, &v1.GetTrustRequest{})
		if err != nil {
			f.Log.Debug("a control node did not list its CAs", "err", err)
		} else if err := f.adopt(trust, api); err != nil {
			f.Log.Warn("cannot store the cluster's CAs", "err", err)
		}
	})
	if err != nil {
		f.Log.Warn("cannot ask the control nodes for their CAs", "err", err)
	}
}

func (f *Follower) adopt(trust *v1.GetTrustResponse, api *apiclient.Client) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if trust.Generation <= f.revoked.Generation {
		return nil
	}
	pin, err := newestPin(trust.AuthorityChain, f.Options.Pin)
	if err != nil {
		return err
	}
	f.Options.Pin = pin
	f.revoked = pki.Revoked{Generation: trust.Generation, Keys: trust.Revoked}
	api.RefreshConnections()
	return f.Save(&v1.ClusterStatusResponse{
		AuthorityChain: trust.AuthorityChain, Revoked: &v1.RevokedAuthorities{Generation: trust.Generation, Keys: trust.Revoked},
	})
}
