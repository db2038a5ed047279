package apiserver

import (
	"context"
	"crypto"
	"crypto/x509"
	"time"

	"google.golang.org/grpc"

	runinkv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/nodeclock"
	"github.com/runink/runink/internal/pki"
)

// Extension adds services whose state other packages own. Every field is optional.
type Extension struct {
	// Commands registers handlers, before Barn opens.
	Commands func(reg *barn.Registry)
	// HerdInUse lists inside a handler why a herd may not be deleted.
	HerdInUse func(tx *barn.Tx, herd string) []string
	// HerdRuns is identity.Options.HerdRuns.
	HerdRuns func(tx *barn.Tx, herd string, remove bool) (int, error)
	// HerdDeleted deletes in a handler what the owner keeps about a deleted herd.
	HerdDeleted func(tx *barn.Tx, m barn.Meta, herd string) error
	// NodeRemoved deletes in a handler what the owner keeps about a removed node.
	NodeRemoved func(tx *barn.Tx, node string) error
	// NodeGone is NodeRemoved for a node that never comes back and may still have work in a state that is
	// restored.
	NodeGone identity.NodeGone
	// KeepNodes gives a backup what the owner keeps about nodes now, before it is restored.
	KeepNodes func(backup *barn.Tx, now barn.View) error
	// Services registers gRPC services. Their RPCs need rows in policy.go.
	Services func(h *Host, r grpc.ServiceRegistrar) error
	// HerdUsed sums what a herd's slices request at present.
	HerdUsed func(v barn.View, herd string) (*runinkv1.Resources, error)
	// Nodes answers those RPCs of NodeService that are about the state of nodes.
	Nodes func(h *Host) NodeState
	// Lead runs on the leader, from after the barrier until ctx ends with the leadership,
	// and returns then. An error is logged, and Lead called again while it leads.
	Lead func(ctx context.Context, h *Host, l barn.Leadership) error
	// Run runs on every replica until ctx ends. An error is logged, and Run called again.
	Run func(ctx context.Context, h *Host) error
}

// NodeState is the part of NodeService about how nodes are, not who they are.
type NodeState interface {
	List(context.Context, *runinkv1.ListNodesRequest) (*runinkv1.ListNodesResponse, error)
	Get(context.Context, *runinkv1.GetNodeRequest) (*runinkv1.Node, error)
	Drain(context.Context, *runinkv1.DrainNodeRequest) (*runinkv1.Node, error)
	Resume(context.Context, *runinkv1.ResumeNodeRequest) (*runinkv1.Node, error)
	Label(context.Context, *runinkv1.LabelNodeRequest) (*runinkv1.Node, error)
	Upgrade(context.Context, *runinkv1.UpgradeNodeRequest) (*runinkv1.UpgradeNodeResponse, error)
	// HearClock tells what a node's clock shows now, and whether that is known to be right, where no session of
	// the node does.
	HearClock(node string, shows time.Time, confirmed bool)
	// Alive reports whether a node holds a session, or may hold one that this replica, which
	// began to lead a moment ago, has not seen yet.
	Alive(node string) bool
}

// Host is what the server's own services use of their replica. All methods are safe for concurrent use.
type Host struct {
	service.Host
	// ClockConfirmed says whether this machine's clock is known to be right. ClusterTime hears a
	// better time; nil: a host has a clock of its own.
	ClockConfirmed func() bool
	ClusterTime    func(nodeclock.Reading)
	// BlobDir is where this control node keeps content-addressed blobs.
	BlobDir string

	issuer *issuer
	peers  *peers
}

// IssueSlice makes the edge certificate of one attempt of a slice, and returns it with the
// slice authority's own, which is the same for all slices of a run. submitted is the log index at which the run was.
// Unavailable until this replica holds the authority.
func (h *Host) IssueSlice(id pki.SliceID, submitted uint64, key crypto.PublicKey, life time.Duration) (cert, ca *x509.Certificate, err error) {
	if err := h.learn(); err != nil {
		return nil, nil, err
	}
	a, err := h.issuer.slices(submitted)
	if err != nil {
		return nil, nil, err
	}
	if cert, err = a.IssueSlice(id, key, time.Now(), life); err != nil {
		return nil, nil, err
	}
	return cert, a.Cert(), nil
}

// learn takes the authorities over from Barn, if this replica has them by now. A replica
// that has just joined may lead before its loops have looked.
func (h *Host) learn() error {
	h.issuer.learning.Lock() // before the view: a later one must not be followed by an earlier one
	defer h.issuer.learning.Unlock()
	v, err := h.Barn.View(context.Background(), barn.Stale)
	if err != nil {
		return err
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil || !ok {
		return err
	}
	return h.issuer.learn(c)
}

// Peer returns a connection to another control node's API, made with this node's own
// certificate, so that the call is the node's. It is shared: do not close it.
//
// Errors: NotFound if there is no such control node.
func (h *Host) Peer(node string) (grpc.ClientConnInterface, error) { return h.peers.conn(node) }

// ControlNodes names the control nodes of the Raft group, as this replica knows it. All are
// listed, for majorities to be counted; a member that is no admitted node any more stands
// there under its Raft id, and Peer does not find it.
func (h *Host) ControlNodes() []string { return h.peers.members() }
