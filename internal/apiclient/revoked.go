package apiclient

import (
	"context"
	"errors"
	"os"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// FieldRevoked is the Field of the error that the cluster returns when a node attests with a revoked key.
const FieldRevoked = "revoked_key"

// IsRevoked reports whether err means that the node's key was revoked.
func IsRevoked(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && e.Field == FieldRevoked
}

// DropRevoked deletes a worker's identity if the cluster has revoked its key, so that Join creates a new identity.
// It applies only to workers that join by attestation, because they cannot be given a new token. The identity is
// kept if the cluster does not respond or does not report a revocation.
func DropRevoked(ctx context.Context, o JoinOptions) error {
	if o.Attest == nil || o.Config.Token != "" || o.Config.Role.Control() {
		return nil
	}
	if _, err := o.NodeDir.MemberOf(o.Config.Cluster, o.Config.Node, o.Config.CA); errors.Is(err, errs.NotFound) {
		return nil
	} else if err != nil {
		return err
	}
	log, checkErr := o.withDefaults().Log, Renew(ctx, o)
	if errors.Is(checkErr, errs.Unauthenticated) {
		// A rejected TLS handshake does not give a reason, so attest to find out whether the key was revoked.
		_, checkErr = o.Attest(ctx)
	}
	if !IsRevoked(checkErr) {
		if checkErr != nil {
			log.Warn("the cluster has not confirmed the node's key", "err", checkErr)
		}
		return nil
	}
	log.Warn("the node's key was revoked; attesting with a new key", "why", checkErr)
	// Rename first, so that a power loss leaves either the complete identity or none of it.
	revokedDir := string(o.NodeDir) + ".revoked"
	return errors.Join(os.RemoveAll(revokedDir), os.Rename(string(o.NodeDir), revokedDir), os.RemoveAll(revokedDir))
}

// CheckNode asks the leader what it knows of this worker's key. mac is the boot interface of a diskless machine, or empty.
func (o JoinOptions) CheckNode(ctx context.Context, mac string) (*v1.CheckNodeResponse, error) {
	chain, err := o.NodeDir.Chain()
	if err != nil {
		return nil, err
	}
	c, err := o.client(pki.ClientOptions{Roots: o.NodeDir.Roots, Trusts: o.NodeDir.Trusts, Now: o.certificateTime})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return v1.NewMachineServiceClient(c).CheckNode(ctx, &v1.CheckNodeRequest{Chain: pki.DER(chain), Mac: mac})
}

// Rejoin joins again with the node's present key, for which ticket was issued. The node's prefix may change.
func (o JoinOptions) Rejoin(ctx context.Context, ticket string) error {
	o.Config.Token = ticket
	_, err := o.join(ctx)
	return err
}
