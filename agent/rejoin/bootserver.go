package rejoin

import (
	"context"
	"errors"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// joinWithNewToken keeps the pin. It avoids a reboot, after which a machine that has just installed itself would
// start from its disk, without a token.
func (w Worker) joinWithNewToken(ctx context.Context) error {
	// If another machine has used the token, its session must be open by then, so that the cluster refuses a second one.
	if err := retry.Sleep(ctx, w.Join.Config.TimeScale.Apply(pollInterval)); err != nil {
		return err
	}
	next, err := w.Boot.NextConfig(ctx)
	if err != nil {
		return err
	}
	o := w.Join
	o.Config.Join = next.Join
	err = o.Rejoin(ctx, next.Token)
	if err != nil && w.Boot.Diskless && (next.CA != o.Config.CA || next.Node != o.Config.Node) {
		return w.reboot(ctx, "the machine has a new name or root CA")
	}
	return err
}

// findCluster asks the boot server for help, because asking the leader has failed with cause.
func (w Worker) findCluster(ctx context.Context, cause error) error {
	cluster, err := w.Boot.AskServer(ctx)
	if err != nil || len(cluster.Roots) == 0 {
		return err
	}
	roots, err := w.Join.NodeDir.Roots()
	if err != nil {
		return err
	}
	for _, root := range roots {
		if slices.Contains(cluster.Roots, pki.CertFingerprint(root)) {
			return w.tryAddresses(ctx, cluster.Addresses)
		}
	}
	if w.Boot.Diskless && errors.Is(cause, errs.Unauthenticated) {
		return w.rebootForNewRoot(ctx)
	}
	return nil
}

// tryAddresses stores new addresses if they lead to a leader that the node trusts, and then returns ErrRejoined.
func (w Worker) tryAddresses(ctx context.Context, addresses []string) error {
	controls, err := w.Join.NodeDir.ControlNodes()
	if err != nil {
		return err
	}
	known := controls.Addresses(w.Join.Config.Join)
	if !slices.ContainsFunc(addresses, func(a string) bool { return !slices.Contains(known, a) }) {
		return nil
	}
	w.Join.Config.Join = addresses
	if _, err := w.askLeader(ctx); err != nil {
		return err
	}
	if err := w.Join.NodeDir.SaveControlNodes(controls.Update(addresses)); err != nil {
		return err
	}
	return ErrRejoined
}

// Describe implements netboot.Config.Describe.
func Describe(ctx context.Context, api v1.MachineServiceClient) (c netboot.Cluster, err error) {
	trust, err := api.GetTrust(ctx, &v1.GetTrustRequest{})
	if err != nil {
		return c, apiclient.FromStatus(v1.MachineService_GetTrust_FullMethodName, err)
	}
	chain, err := pki.ParseChain(trust.AuthorityChain)
	for _, root := range pki.Roots(chain) {
		c.Roots = append(c.Roots, pki.CertFingerprint(root))
	}
	c.Addresses = trust.Addresses
	return c, err
}
