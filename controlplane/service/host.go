package service

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/restart"
	"github.com/runink/runink/internal/retry"
)

// Host gives a service access to its replica. All methods are safe for concurrent use.
type Host struct {
	// Queries admits the reads whose cost grows with the number of jobs or nodes; see NewQuerySlots.
	Queries *bounded.Slots

	Barn      *barn.Barn
	Secrets   *secrets.Store
	Blobs     *artifacts.Store
	Engine    string      // the path of the binary of the built-in engine, which supports all file formats
	Node      string      // the name of this replica's node
	TimeScale retry.Scale // multiplies every timeout
	Log       *slog.Logger

	Keys       *replica.Keyring
	Issuer     *replica.Issuer
	Peers      *replica.Peers
	Rejections replica.RejectionLog
	// StateVersion is the highest state version that this replica supports.
	StateVersion uint16
	// OnTrial reports whether the node may still roll back to its previous release automatically. Optional.
	OnTrial func() bool
	// Image is the digest of the image that this machine was booted from, if any.
	Image string
	// Restarts upgrades and reboots this machine if it has no agent. BootID identifies its current boot.
	Restarts *restart.Orders
	BootID   string

	Health      *Monitor
	Submissions SubmissionLog
	// UsedBootKeys has the IDs of the netboot keys that have called this replica, until IdentityService removes them.
	UsedBootKeys sync.Map
	// Reads audits reads. Every handler that returns users' data must add to it.
	Reads ReadLog

	Services Set
	Policy   Policy
	// Servers holds the implementations of Services, for a service that calls the handlers of others.
	Servers []any
	// Validate checks a message against the constraints in its .proto file.
	Validate func(proto.Message) error
	// NodeGone is called during a restore for each node that was removed after the backup. It abandons the work that
	// the backup assigns to that node.
	NodeGone identity.RemoveNodeFunc
	// LostKeys returns the keys with which a node asks to return, after a recovery has lost its join. MachineService
	// sets it.
	LostKeys func(node string) []string
	// Recover restarts the server, which then carries out the recovery. It returns at once.
	Recover func(*barn.Recovery)
	// Location returns where this replica listens now.
	Location func() *v1.ControlLocation
	// RequestContext returns the context that req would have if it were sent as a separate call. Barn uses that context
	// to tell whether a repeated request ID belongs to the same request.
	RequestContext func(ctx context.Context, method string, req proto.Message) (context.Context, error)
}

// ClusterPrincipal is the principal for actions that the cluster takes automatically.
const ClusterPrincipal = "cluster"

// View returns a view of the state. A linearizable read fails on a follower. The router forwards RPCs to the leader
// first, so a handler sees that error only during a change of leader.
func (h *Host) View(ctx context.Context, c v1.Consistency) (barn.View, error) {
	mode := barn.Linearizable
	if c == v1.Consistency_CONSISTENCY_STALE {
		mode = barn.Stale
	}
	return h.Barn.View(ctx, mode)
}

// Propose applies a version 1 command on behalf of the caller in ctx, timestamped with this replica's clock. It
// encodes payload as JSON, and decodes the JSON result into out unless out is nil. If requestID is empty, the
// command is not idempotent.
func (h *Host) Propose(ctx context.Context, kind string, payload any, requestID string, out any) error {
	return h.ProposeAs(ctx, CallerOf(ctx).String(), kind, payload, requestID, out)
}

// ProposeAs is like Propose, but acts on behalf of the given principal instead of the RPC's caller.
func (h *Host) ProposeAs(ctx context.Context, principal, kind string, payload any, requestID string, out any) error {
	data, err := json.Marshal(payload)
	if err != nil {
		return errs.E(errs.Internal, "encode "+kind, "%w", err)
	}
	return h.ProposeEncoded(ctx, principal, kind, data, requestID, out)
}

// ProposeEncoded is like ProposeAs, but takes a payload that is already encoded.
func (h *Host) ProposeEncoded(ctx context.Context, principal, kind string, data []byte, requestID string, out any) error {
	res, err := h.propose(ctx, principal, kind, data, requestID)
	if err != nil {
		return err
	}
	if out == nil {
		return nil
	}
	return errs.Classify(errs.Internal, "decode result of "+kind, json.Unmarshal(res.Data, out))
}

// ProposeForRevision is like Propose, but returns the revision of the keys that the command wrote.
func (h *Host) ProposeForRevision(ctx context.Context, kind string, payload any, requestID string) (uint64, error) {
	data, err := json.Marshal(payload)
	if err != nil {
		return 0, errs.E(errs.Internal, "encode "+kind, "%w", err)
	}
	res, err := h.propose(ctx, CallerOf(ctx).String(), kind, data, requestID)
	return res.Index, err
}

func (h *Host) propose(ctx context.Context, principal, kind string, data []byte, requestID string) (barn.Result, error) {
	return h.Barn.Propose(ctx, barn.Command{Kind: kind, Version: 1, Payload: data, Principal: principal, RequestID: requestID, Time: time.Now()})
}

// IsUp reports whether n is up: a control node must respond to a status request, and a worker must have a session.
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
