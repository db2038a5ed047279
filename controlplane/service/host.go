package service

import (
	"context"
	"encoding/json"
	"log/slog"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/errs"
)

// Host is what a service uses of its replica. All methods are safe for concurrent use.
type Host struct {
	Barn      *barn.Barn
	Secrets   *secrets.Store
	Blobs     *artifacts.Store
	Engine    string  // the path of the stock engine with all formats of files
	Node      string  // this replica's node
	TimeScale float64 // multiplies every timeout
	Log       *slog.Logger

	Keys   *replica.Keyring
	Issuer *replica.Issuer
	Peers  *replica.Peers
	Away   replica.TurnedAway
	// StateVersion is the newest state version that this replica understands.
	StateVersion uint16
	// OnTrial reports whether the node may still go back to its former release by itself; optional.
	OnTrial func() bool
	// Image is the digest of the image that this machine was booted from, if any.
	Image string

	Services Set
	Policy   Policy
	// NodeGone gives up the work that a removed node has in a backup that is restored.
	NodeGone identity.NodeGone
	// AsRequest returns the context that a request would have as a call of its own. Barn tells by it whether a request id is
	// used again for the same request.
	AsRequest func(ctx context.Context, method string, req proto.Message) (context.Context, error)
}

// ClusterPrincipal is who acts when the cluster does something by itself.
const ClusterPrincipal = "cluster"

// Scaled multiplies a timeout by the time scale.
func (h *Host) Scaled(d time.Duration) time.Duration { return time.Duration(float64(d) * h.TimeScale) }

// View reads the state. Linearizable fails on a replica that does not lead; the router
// sends RPCs to the leader first, so a handler sees that only when leadership moves.
func (h *Host) View(ctx context.Context, c v1.Consistency) (barn.View, error) {
	mode := barn.Linearizable
	if c == v1.Consistency_CONSISTENCY_STALE {
		mode = barn.Stale
	}
	return h.Barn.View(ctx, mode)
}

// Propose has a command of version 1 applied in the name of ctx's principal, at this
// replica's time, and decodes its JSON result into out (nil: ignored). payload is encoded
// as JSON. An empty requestID makes the command not idempotent.
func (h *Host) Propose(ctx context.Context, kind string, payload any, requestID string, out any) error {
	return h.ProposeAs(ctx, CallerOf(ctx).String(), kind, payload, requestID, out)
}

// ProposeAs is Propose in the name of a principal that is not the caller of an RPC.
func (h *Host) ProposeAs(ctx context.Context, principal, kind string, payload any, requestID string, out any) error {
	data, err := json.Marshal(payload)
	if err != nil {
		return errs.E(errs.Internal, "encode "+kind, "%w", err)
	}
	return h.ProposeEncoded(ctx, principal, kind, data, requestID, out)
}

// ProposeEncoded is ProposeAs for a payload that has a form of its own.
func (h *Host) ProposeEncoded(ctx context.Context, principal, kind string, data []byte, requestID string, out any) error {
	res, err := h.Barn.Propose(ctx, barn.Command{
		Kind: kind, Version: 1, Payload: data, Principal: principal, RequestID: requestID, Time: time.Now(),
	})
	if err != nil {
		return err
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(res.Data, out); err != nil {
		return errs.E(errs.Internal, "decode result of "+kind, "%w", err)
	}
	return nil
}

// IsUp reports whether a control node answers, or a worker holds a session.
func (h *Host) IsUp(ctx context.Context, r *runs.Manager, n identity.Node) bool {
	if n.Name == h.Node {
		return true
	}
	if !n.Control() {
		return r.Alive(n.Name)
	}
	_, err := h.Peers.StatusOf(ctx, n.Name, 5*time.Second)
	return err == nil
}
