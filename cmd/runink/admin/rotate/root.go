package rotate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// BeginRoot generates a new root CA, makes the cluster trust both roots, and switches the context to the new one. It
// returns the state of the node CA, which is replaced too.
func (r *Rotator) BeginRoot(ctx context.Context) (*v1.Authority, error) {
	const op = "cluster rotate root"
	cluster := v1.NewClusterServiceClient(r.API)
	a, err := cluster.GetAuthority(ctx, &v1.GetAuthorityRequest{})
	if err != nil {
		return nil, err
	}
	nextRoot, err := r.Config.LoadRoot(r.Name, clientconfig.RootNext)
	if err != nil {
		return nil, err
	}
	formerRoot, err := r.Config.LoadRoot(r.Name, clientconfig.RootFormer)
	if err != nil {
		return nil, err
	}
	alreadyStarted := nextRoot != nil && slices.Contains(a.GetRoots(), pki.CertFingerprint(nextRoot.Cert()))
	switch {
	case alreadyStarted:
	case len(a.GetRoots()) > 1, formerRoot != nil:
		return nil, errs.E(errs.Conflict, op, "the old root CA is still trusted").WithHint("finish the previous rotation first with `runink cluster rotate root --finish`")
	case a.GetFormer() != "":
		return nil, errs.E(errs.Conflict, op, "a node CA rotation is in progress").WithHint("run `runink cluster rotate authority` to wait for it to finish")
	default:
		current, err := r.Config.Root(r.Name)
		if err != nil {
			return nil, err
		}
		if nextRoot == nil {
			if nextRoot, err = pki.NewRoot(r.Context.Cluster, time.Now()); err != nil {
				return nil, err
			}
			if err := r.Config.SaveRoot(r.Name, clientconfig.RootNext, nextRoot); err != nil {
				return nil, err
			}
		}
		if a, err = replaceAuthority(ctx, cluster, r.Context.Cluster, nextRoot, current); err != nil {
			return nil, err
		}
	}
	if a, err = r.awaitRevocation(ctx, cluster, a); err != nil {
		return nil, err
	}
	if err := r.activate(nextRoot); err != nil {
		return nil, err
	}
	return a, nil
}

// activate makes nextRoot the context's root CA, saves the old root, and reissues this operator's certificate. It
// removes the root-next files last, so that an interrupted command repeats these steps when it is run again.
func (r *Rotator) activate(nextRoot *pki.Authority) error {
	// Reload the configuration, because other commands may have changed it during the long wait for the nodes.
	cfg, err := clientconfig.Load()
	if err != nil {
		return err
	}
	r.Config = cfg
	if cfg.Contexts[r.Name] != nil {
		r.Context = cfg.Contexts[r.Name]
	}
	formerRoot, err := r.Config.LoadRoot(r.Name, clientconfig.RootFormer)
	if err != nil {
		return err
	}
	if formerRoot == nil {
		if formerRoot, err = r.Config.Root(r.Name); err != nil {
			return err
		}
		if err := r.Config.SaveRoot(r.Name, clientconfig.RootFormer, formerRoot); err != nil {
			return err
		}
	}
	key, err := pki.LoadKey(r.Config.File(r.Name, "operator.key"))
	if err != nil {
		return err
	}
	oldCerts, err := pki.LoadCerts(r.Config.File(r.Name, "operator.crt"))
	if err != nil {
		return err
	}
	operator, err := pki.OperatorName(oldCerts[0])
	if err != nil {
		return err
	}
	cert, err := nextRoot.IssueOperator(operator, key.Public(), time.Now())
	if err != nil {
		return err
	}
	if err := errors.Join(pki.SaveCerts(r.Config.File(r.Name, "operator.crt"), cert, nextRoot.Cert()), r.Config.SaveRoot(r.Name, clientconfig.RootCurrent, nextRoot)); err != nil {
		return err
	}
	r.Context.CA = pki.CertFingerprint(nextRoot.Cert())
	if err := r.Config.Save(); err != nil {
		return err
	}
	return r.Config.RemoveRoot(r.Name, clientconfig.RootNext)
}

// FinishRoot makes the cluster stop trusting the old root CA. Unless force is set, it fails with errs.Conflict if a
// node or an operator still depends on that root.
func (r *Rotator) FinishRoot(ctx context.Context, force bool) (*v1.Authority, error) {
	const op = "cluster rotate root --finish"
	cluster := v1.NewClusterServiceClient(r.API)
	a, err := cluster.GetAuthority(ctx, &v1.GetAuthorityRequest{})
	if err != nil {
		return nil, err
	}
	formerRoot, err := r.Config.LoadRoot(r.Name, clientconfig.RootFormer)
	if err != nil {
		return nil, err
	}
	nextRoot, err := r.Config.LoadRoot(r.Name, clientconfig.RootNext)
	switch {
	case err != nil:
		return nil, err
	case nextRoot != nil:
		return nil, errs.E(errs.Conflict, op, "the new root CA is not in use yet").WithHint("run `runink cluster rotate root` first")
	case len(a.GetRoots()) < 2 && formerRoot == nil:
		return nil, errs.E(errs.Conflict, op, "the cluster trusts only one root CA").WithHint("to start a rotation, run `runink cluster rotate root`")
	case len(a.GetRoots()) > 1:
		if a.GetFormer() != "" {
			return nil, errs.E(errs.Conflict, op, "these nodes do not have new certificates yet: %s", strings.Join(a.GetWaitingFor(), ", ")).
				WithHint("run `runink cluster rotate authority` to wait for them")
		}
		current, err := r.Config.Root(r.Name)
		if err != nil {
			return nil, err
		}
		if err := r.checkLockout(ctx, op, force, current); err != nil {
			return nil, err
		}
		if a, err = replaceAuthority(ctx, cluster, r.Context.Cluster, current); err != nil {
			return nil, err
		}
	}
	if a, err = r.awaitRevocation(ctx, cluster, a); err != nil {
		return nil, err
	}
	if err := r.Config.RemoveRoot(r.Name, clientconfig.RootFormer); err != nil {
		return nil, err
	}
	return a, nil
}

// checkLockout returns an error if any nodes or operators still depend on the old root CA and would be locked out.
func (r *Rotator) checkLockout(ctx context.Context, op string, force bool, current *pki.Authority) error {
	if force {
		return nil
	}
	nodes, err := v1.NewNodeServiceClient(r.API).List(ctx, &v1.ListNodesRequest{})
	if err != nil {
		return err
	}
	var names []string
	for _, n := range nodes.GetNodes() {
		if n.GetFormerRoot() {
			names = append(names, n.GetName())
		}
	}
	if len(names) > 0 {
		return errs.E(errs.Conflict, op, "these nodes were booted with the old root CA and could not rejoin after their next reboot: %s", strings.Join(names, ", ")).
			WithHint("boot them with runink.ca=%s, or add --force and rejoin them later", r.Context.CA)
	}
	operators, err := v1.NewIdentityServiceClient(r.API).ListOperators(ctx, &v1.ListOperatorsRequest{})
	if err != nil {
		return err
	}
	for _, o := range operators.GetOperators() {
		if !o.GetRevoked() && o.GetKey() != r.Context.Operator && o.GetAdded().AsTime().Before(current.Cert().NotBefore.Add(pki.Backdate)) {
			names = append(names, o.GetName())
		}
	}
	if len(names) > 0 {
		return errs.E(errs.Conflict, op, "these operators have certificates from the old root CA: %s", strings.Join(names, ", ")).
			WithHint("revoke them and add them again, or add --force to lock them out")
	}
	return nil
}
