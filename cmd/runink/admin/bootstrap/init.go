package bootstrap

import (
	"os"
	"time"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// Init generates the root CA and the first operator's credentials for a new cluster, and saves them as the current
// context. name and operator must be DNS labels. timeScale multiplies all timeouts, and nodeAddresses is stored as
// Context.Nodes. Init fails with errs.Exists if the context or its root key already exists.
func Init(cfg *clientconfig.Config, name, operator string, timeScale retry.Scale, nodeAddresses map[string]string) (*clientconfig.Context, error) {
	const op = "cluster init"
	if _, ok := cfg.Contexts[name]; ok {
		return nil, errs.E(errs.Exists, op, "%s already has a context %q", cfg.Path, name).WithField("NAME").
			WithHint("choose another name, or use --again to print the kernel arguments for that cluster's first node")
	}
	if _, err := os.Stat(cfg.File(name, "root.key")); err == nil {
		return nil, errs.E(errs.Exists, op, "%s already exists", cfg.File(name, "root.key")).WithHint("if no cluster uses this key, move the directory elsewhere")
	}
	now := time.Now()
	root, err := pki.NewRoot(name, now)
	if err != nil {
		return nil, err
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	cert, err := root.IssueOperator(operator, key.Public(), now)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.File(name, ""), 0o700); err != nil {
		return nil, errs.E(errs.Internal, op, "%w", err)
	}
	if err := pki.SaveKey(cfg.File(name, "root.key"), root.Key); err != nil {
		return nil, err
	}
	if err := pki.SaveCerts(cfg.File(name, "root.crt"), root.Cert()); err != nil {
		return nil, err
	}
	if err := pki.SaveKey(cfg.File(name, "operator.key"), key); err != nil {
		return nil, err
	}
	if err := pki.SaveCerts(cfg.File(name, "operator.crt"), cert, root.Cert()); err != nil {
		return nil, err
	}
	ctx := &clientconfig.Context{Cluster: name, CA: pki.CertFingerprint(root.Cert()), Operator: pki.CertFingerprint(cert), Nodes: nodeAddresses}
	if timeScale != 1 {
		ctx.TimeScale = timeScale
	}
	cfg.Contexts[name] = ctx
	cfg.Current = name
	if err := cfg.Save(); err != nil {
		return nil, err
	}
	return ctx, nil
}
