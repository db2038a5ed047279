package agent

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"google.golang.org/grpc"

	"github.com/runink/runink/agent/job"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/node/restart"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/netpol"
)

// Network is the agent's interface to the node's network. On a real node it is backed by package netpol.
type Network interface {
	// Adopt resets the policy so that it allows only the given slices. These are the slices that a previous agent
	// left running.
	Adopt([]netpol.Slice) error
	AddSlice(netpol.Slice) error
	RemoveSlice(netip.Addr) error
	// SetPeers replaces the WireGuard device's peers.
	SetPeers([]*apiv1.Peer) error
	// PublicKey returns the WireGuard device's public key, which the control plane distributes to the peers.
	PublicKey() []byte
	// NotEnforced lists the network guarantees that this node does not enforce, one sentence each.
	NotEnforced() []string
}

// Config configures an Agent.
type Config struct {
	Node       string
	Dir        string // nodecfg.AgentDir
	ScratchDir string // nodecfg.ScratchDir, if the node has scratch drives
	Engine     string // built-in engine binary, for bundles that do not contain their own binary
	Prefix     netip.Prefix
	TimeScale  retry.Scale
	Version    string
	Image      string          // image digest
	Addresses  func() []string // returns the node's addresses, without ports

	Keeper  Keeper
	Network Network
	Machine Machine // optional; the default is RealMachine
	// API is the connection to the leader: an apiclient.Client that uses the node's certificate.
	API grpc.ClientConnInterface
	// DialServer connects to this node's server process to read its metrics. It is nil on a worker.
	DialServer func() (*grpc.ClientConn, error)
	// Certificates returns the expiry times of the certificates that the node depends on, keyed by the name used in
	// metrics. Optional.
	Certificates func() (map[string]time.Time, error)
	// NotEnforced lists the guarantees that this machine does not enforce, one sentence each. The agent adds them to
	// the lists from the keeper and the network. The result may change over time. Optional.
	NotEnforced func() []string
	// Failing lists the node's auxiliary tasks that are currently failing, one sentence each. The result may change
	// over time. Optional.
	Failing func() []string
	// Programs upgrades the node's binaries, or the image on its disk. It is nil if the node does not support
	// in-place upgrades.
	Programs restart.Programs
	// Relay makes outbound connections when this node's network has no route to the outside. Optional.
	Relay *egress.Relay
	// HostSystem lets a Python or exec step without a pinned system use this machine's programs, as under `runink dev`.
	HostSystem bool
	// Jobs configures batch jobs. The zero value disables them.
	Jobs job.Config
	// Settings is the directory that holds the host's GPU list and hooks.
	Settings string
	// ClockConfirmed reports whether this node's clock is known to be correct. Optional.
	ClockConfirmed func() bool
	// OnClusterTime is called whenever a heartbeat acknowledgement includes the leader's wall-clock time. Optional.
	OnClusterTime func(nodeclock.Reading)
	// OnAuthorities is called whenever a heartbeat acknowledgement includes the CA generation. The generation
	// increases whenever the cluster's certificate authorities change. Optional.
	OnAuthorities func(generation uint64)
	// OnRefused is called when the leader rejects this node's certificate. Optional.
	OnRefused func()
	// IsRevoked asks the cluster whether this node was removed or replaced. Optional.
	IsRevoked func(context.Context) (bool, error)
	// Health runs additional node health checks, and returns nil if the node is healthy.
	Health func() error
	// OnHealth is called with the result of the health checks before each heartbeat. Optional.
	OnHealth func(nodecfg.Status)
	// OnState is called with one-line state changes for the console, such as "ready" or "no leader: …".
	OnState func(state, message string)
	// Stuck is called when the agent is hung and only a restart can help. The default dumps all goroutines and
	// exits. Tests override it.
	Stuck func(reason string)
	Log   *slog.Logger

	submitOnly bool // see MakeSubmitOnly
}
