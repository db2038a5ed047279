package bootstrap

import (
	"context"
	"slices"

	"github.com/runink/runink/cmd/runink/admin/backup"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// Recovery is a backup from which to recover a cluster that has lost all of its control nodes.
type Recovery struct {
	Backup   *backup.File
	Contents backup.Contents // what the recovery restores, after the exclusions

	key      string
	excluded backup.Exclusions
	cluster  identity.Cluster
}

// NewRecovery validates a backup, so that a bad backup fails before anything is sent to a node.
func NewRecovery(f *backup.File, recoveryKey string, excluded backup.Exclusions) (_ *Recovery, err error) {
	r := &Recovery{Backup: f, key: recoveryKey, excluded: excluded}
	if r.cluster, _, err = identity.ReadCluster(f.State); err != nil {
		return nil, err
	}
	if r.Contents, err = f.Contents(); err != nil {
		return nil, err
	}
	excluded.Apply(&r.Contents)
	return r, nil
}

// Restore loads the backup into the cluster that Run has bootstrapped for cc, and returns the index of the new state.
func (r *Recovery) Restore(ctx context.Context, api *apiclient.Client, cc *clientconfig.Context) (uint64, error) {
	// Every retry uses the same request ID, so the restore is applied only once.
	return backup.Recover(ctx, api, r.Backup.Path, cc.Bootstrap.RequestID+"-restore", r.excluded)
}

// checkOperatorAccess returns an error if the operator with this key would be locked out of the recovered cluster.
func (r *Recovery) checkOperatorAccess(key string) error {
	all, err := identity.Operators(r.Backup.State)
	if err != nil {
		return err
	}
	for _, o := range all {
		if o.Key == key && (o.Revoked || slices.Contains(r.excluded.Operators, o.Name)) {
			return errs.E(errs.Denied, "cluster bootstrap", "operator %s is excluded or is revoked in this backup, and would be locked out of the new cluster", o.Name).
				WithHint("bootstrap as a different operator; `runink cluster snapshot inspect FILE` lists the operators")
		}
	}
	return nil
}

// checkCANotRevoked rejects a backup if its CA is in this machine's revocation list. It is called when the root key
// is not available to sign a new CA, so the new cluster has to reuse the backup's CA. If that CA is revoked, this
// machine would reject the new cluster's certificates.
func (r *Recovery) checkCANotRevoked(dir string) error {
	revoked, err := pki.NodeDir(dir).Revoked()
	if err != nil {
		return err
	}
	chain, err := pki.ParseChain(r.cluster.Chain)
	if err != nil {
		return err
	}
	if slices.Contains(revoked.Keys, pki.CertFingerprint(chain[0])) {
		return errs.E(errs.Denied, "cluster bootstrap", "the CA in this backup has since been revoked").WithField("--from").
			WithHint("run the command on the machine where the cluster was created, so that the root CA can sign a new CA")
	}
	return nil
}
