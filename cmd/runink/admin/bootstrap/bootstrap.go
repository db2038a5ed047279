// Package bootstrap creates a cluster's credentials and starts the cluster on its first control node, either empty
// or from a backup.
//
// The bootstrap request ID is saved in the context before the request is sent, so a retry after a lost response is
// idempotent. Nothing is sent to a node unless its key matches the confirmed fingerprint. The root CA's key is never
// sent.
package bootstrap

import (
	"context"
	"log/slog"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// Options describes the first control node and what to start it from.
type Options struct {
	Node      string
	Addresses []string // must hold exactly one host:port
	// Fingerprint is the fingerprint of the node's key. If it is empty, Run calls Confirm to get it.
	Fingerprint string
	Confirm     func(addr string) (fingerprint string, err error)
	Force       bool         // bootstrap even if the context already has a cluster
	Recovery    *Recovery    // nil for a new cluster
	Log         *slog.Logger // optional; receives retries
}

// Run bootstraps the cluster of the named context and records the result in cfg. If o.Recovery is set, call its
// Restore method next. Run fails with errs.Conflict if the context already has a cluster, unless o.Force or
// o.Recovery is set.
func Run(ctx context.Context, cfg *clientconfig.Config, name string, o Options) (*v1.BootstrapResponse, error) {
	const op = "cluster bootstrap"
	name, cc, err := cfg.Select(name)
	if err != nil {
		return nil, err
	}
	if b := cc.Bootstrap; b != nil && b.ClusterID != "" && !o.Force && o.Recovery == nil {
		return nil, errs.E(errs.Conflict, op, "cluster %s was already bootstrapped on node %s at %s", cc.Cluster, b.Node, b.Time.Local().Format(time.DateTime)).
			WithHint("to rejoin a node whose disk was wiped, run `runink token create --node %s --role control+worker`; if all control nodes are lost, recover the cluster with --from FILE", o.Node)
	}
	if len(o.Addresses) != 1 {
		return nil, errs.E(errs.Invalid, op, "expected exactly one address, got %d", len(o.Addresses)).WithField("--address").WithHint("use the address shown on the node's console")
	}
	rootKey, err := pki.LoadKey(cfg.File(name, "root.key"))
	if err != nil && o.Recovery == nil { // with --from, the backup contains the intermediate CA
		return nil, errs.E(errs.KindOf(err), op, "%w", err).WithHint("bootstrap on the machine where `runink cluster init` was run")
	}
	rootCerts, err := pki.LoadCerts(cfg.File(name, "root.crt"))
	if err != nil {
		return nil, err
	}
	operatorCerts, err := pki.LoadCerts(cfg.File(name, "operator.crt"))
	if err != nil {
		return nil, err
	}
	if o.Recovery != nil {
		if err := o.Recovery.checkOperatorAccess(pki.CertFingerprint(operatorCerts[0])); err != nil {
			return nil, err
		}
		if rootKey == nil {
			if err := o.Recovery.checkCANotRevoked(cfg.File(name, "")); err != nil {
				return nil, err
			}
		}
	}
	if o.Fingerprint == "" {
		if o.Fingerprint, err = o.Confirm(o.Addresses[0]); err != nil {
			return nil, err
		}
	}
	operator, err := cfg.OperatorCertificate(name)
	if err != nil {
		return nil, err
	}
	client, err := apiclient.New(apiclient.Config{
		Addresses: o.Addresses, TimeScale: cc.TimeScale, Log: o.Log,
		TLS: pki.ClientTLS(pki.ClientOptions{KeyPin: o.Fingerprint, Certificate: operator}),
	})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	var backupDigest string
	if o.Recovery != nil {
		backupDigest = o.Recovery.Backup.Digest
	}
	// Save the request ID first, so that a retry after a lost response reuses it.
	isRetry := cc.Bootstrap != nil && cc.Bootstrap.Node == o.Node && cc.Bootstrap.From == backupDigest
	if !isRetry || o.Force && cc.Bootstrap.ClusterID != "" {
		cc.Bootstrap = &clientconfig.BootstrapRecord{Node: o.Node, RequestID: apiclient.NewRequestID(), Time: time.Now(), From: backupDigest}
		if err := cfg.Save(); err != nil {
			return nil, err
		}
	}
	req := apiclient.BootstrapOptions{
		Root: &pki.Authority{Key: rootKey, Chain: rootCerts[:1]}, Operator: operatorCerts[0],
		Cluster: cc.Cluster, Node: o.Node, Fingerprint: o.Fingerprint, RequestID: cc.Bootstrap.RequestID,
	}
	if o.Recovery != nil {
		req.Record, req.RecoveryKey, req.Chain = identity.ClusterRecord(o.Recovery.Backup.State), o.Recovery.key, o.Recovery.cluster.Chain
		if req.Former, err = cfg.LoadRoot(name, clientconfig.RootFormer); err != nil {
			return nil, err
		}
	}
	resp, err := apiclient.Bootstrap(ctx, client, req)
	if err != nil {
		return nil, err
	}
	cc.Bootstrap.ClusterID, cc.Bootstrap.Time = resp.GetClusterId(), time.Now()
	cc.Addresses = o.Addresses
	if err := cfg.Save(); err != nil {
		return nil, err
	}
	return resp, nil
}
