package rotate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// Authority replaces the CA that signs node certificates, unless a rotation is already in progress. It then waits
// until the old CA is revoked. If the timeout expires first, the result's Former field still identifies the old CA,
// and the rotation continues in the cluster.
func (r *Rotator) Authority(ctx context.Context) (*v1.Authority, error) {
	cluster := v1.NewClusterServiceClient(r.API)
	a, err := cluster.GetAuthority(ctx, &v1.GetAuthorityRequest{})
	if err != nil {
		return nil, err
	}
	if a.GetFormer() == "" {
		if a, err = r.beginAuthority(ctx, cluster, a); err != nil {
			return nil, err
		}
	}
	return r.awaitRevocation(ctx, cluster, a)
}

// beginAuthority signs a new CA with the root CA. The root key never leaves this machine.
func (r *Rotator) beginAuthority(ctx context.Context, cluster v1.ClusterServiceClient, current *v1.Authority) (*v1.Authority, error) {
	root, err := r.Config.Root(r.Name)
	if err != nil {
		return nil, err
	}
	formerRoot, err := r.Config.LoadRoot(r.Name, clientconfig.RootFormer)
	if err != nil {
		return nil, err
	}
	nextRoot, err := r.Config.LoadRoot(r.Name, clientconfig.RootNext)
	if err != nil {
		return nil, err
	}
	if nextRoot != nil {
		return nil, errs.E(errs.Conflict, "cluster rotate authority", "a root CA rotation is incomplete").WithHint("complete it first with `runink cluster rotate root`")
	}
	// Collect the roots that the cluster trusts. There are two until `runink cluster rotate root --finish`.
	var roots []*pki.Authority
	for _, a := range []*pki.Authority{root, formerRoot} {
		if a != nil && slices.Contains(current.GetRoots(), pki.CertFingerprint(a.Cert())) {
			roots = append(roots, a)
		}
	}
	if len(roots) < len(current.GetRoots()) {
		return nil, errs.E(errs.Conflict, "cluster rotate authority", "the cluster trusts the root CAs %s, but this machine does not have all of their keys", strings.Join(current.GetRoots(), ", ")).
			WithHint("run the command on the machine where the root CA was created")
	}
	return replaceAuthority(ctx, cluster, r.Context.Cluster, roots...)
}

// replaceAuthority signs a new CA with roots, which must be ordered newest first, and installs it.
func replaceAuthority(ctx context.Context, cluster v1.ClusterServiceClient, name string, roots ...*pki.Authority) (*v1.Authority, error) {
	offer, err := cluster.OfferAuthority(ctx, &v1.OfferAuthorityRequest{})
	if err != nil {
		return nil, err
	}
	chain, err := pki.SignIntermediate(roots, name, offer.GetCsr(), time.Now())
	if err != nil {
		return nil, err
	}
	return cluster.RotateAuthority(ctx, &v1.RotateAuthorityRequest{
		Chain: pki.DER(chain), SealedKey: offer.GetSealedKey(), Generation: offer.GetGeneration(),
	})
}

// awaitRevocation waits until the old CA is revoked or the timeout expires. While waiting, it reports the nodes that
// still need a new certificate.
func (r *Rotator) awaitRevocation(ctx context.Context, cluster v1.ClusterServiceClient, a *v1.Authority) (*v1.Authority, error) {
	waitCtx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	var lastPrinted []string
	for a.GetFormer() != "" {
		if pendingNodes := a.GetWaitingFor(); !slices.Equal(pendingNodes, lastPrinted) && len(pendingNodes) > 0 {
			fmt.Fprintf(r.Progress, "waiting for new certificates on %s\n", strings.Join(pendingNodes, ", "))
			lastPrinted = pendingNodes
		}
		if retry.Sleep(waitCtx, 500*time.Millisecond) != nil {
			return a, ctx.Err()
		}
		updated, err := cluster.GetAuthority(ctx, &v1.GetAuthorityRequest{})
		if err != nil {
			return nil, errs.E(errs.KindOf(err), "wait for revocation", "%w", err).WithHint("the rotation continues; run the command again to see its progress")
		}
		a = updated
	}
	return a, nil
}
