package apiclient

import (
	"context"
	"errors"
	"os"

	"github.com/runink/runink/internal/errs"
)

// FieldRevoked is the field of the error with which the cluster refuses to attest a revoked key.
const FieldRevoked = "revoked_key"

// IsRevoked reports whether err is that refusal.
func IsRevoked(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	return ok && e.Field == FieldRevoked
}

// DropRevoked deletes the identity of a worker that attests if the cluster has revoked its key, so that Join makes a new one.
// Such a worker cannot be given a token. Any other answer, or none, leaves the identity as it is.
func DropRevoked(ctx context.Context, o JoinOptions) error {
	if o.Attest == nil || o.Config.Token != "" || o.Config.Role.Control() {
		return nil
	}
	if _, err := o.NodeDir.MemberOf(o.Config.Cluster, o.Config.Node, o.Config.CA); errors.Is(err, errs.NotFound) {
		return nil
	} else if err != nil {
		return err
	}
	log, answer := o.withDefaults().Log, Renew(ctx, o)
	if errors.Is(answer, errs.Unauthenticated) { // A handshake that is refused gives no reason.
		_, answer = o.Attest(ctx)
	}
	if !IsRevoked(answer) {
		if answer != nil {
			log.Warn("the cluster has not confirmed the node's key", "err", answer)
		}
		return nil
	}
	log.Warn("the node attests with a new key", "why", answer)
	// After a power cut the node has all of its identity or none.
	aside := string(o.NodeDir) + ".revoked"
	return errors.Join(os.RemoveAll(aside), os.Rename(string(o.NodeDir), aside), os.RemoveAll(aside))
}
