package apiclient

import (
	"context"
	"errors"
	"os"

	"github.com/runink/runink/internal/errs"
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

// Rejoin joins with the node's present key, and a new ticket or token. The node's prefix may change.
func (o JoinOptions) Rejoin(ctx context.Context, ticket string) error {
	o.Config.Token = ticket
	_, err := o.join(ctx)
	return err
}
