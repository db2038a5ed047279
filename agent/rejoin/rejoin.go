// Package rejoin brings back a worker that the cluster refuses for good.
//
// A diskless worker gets a new identity by booting again. Any other worker joins again with its key, once its TPM or
// an operator has authorized it. The cluster decides at that point, so a removed node stays out.
//
// Only the leader's word can reboot a worker that runs anything. Silence and failed handshakes never do, because an
// outage or a wrong clock looks the same.
package rejoin

import (
	"context"
	"errors"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/slice/keeper"
)

// These are multiplied by the time scale.
const (
	// maxSilence is longer than an election, during which the leader has no time for more connections.
	maxSilence   = time.Minute
	pollInterval = 20 * time.Second
	// The delay before a reboot doubles with each recent boot.
	firstRebootDelay = 10 * time.Second
	maxRebootDelay   = 8 * time.Minute
	// bootServerTimeout limits the wait for a boot server, which may have moved to another address.
	bootServerTimeout = time.Hour
)

// attestTimeout is enough for a slow TPM, and shorter than the leader remembers a refused node.
const attestTimeout = 2 * time.Minute

// ErrRejoined means that the agent must restart, because the node's prefix or its control nodes may have changed.
var ErrRejoined = errors.New("the node has joined the cluster again")

// Boot describes a machine that Runink's boot server has started, or that is diskless and attests.
type Boot struct {
	netboot.Origin
	Diskless  bool // a reboot discards the node's identity
	AskServer func(context.Context) (netboot.Cluster, error)
	// NextConfig returns what the machine would get at its next boot. It is nil for a signed image.
	NextConfig func(context.Context) (nodecfg.Config, error)
	// Reboot starts a reboot, and returns.
	Reboot func() error
}

// Worker is one worker's view of its membership.
type Worker struct {
	Join   apiclient.JoinOptions // with Log
	Boot   *Boot                 // nil if the machine has booted in another way
	Slices func(context.Context) ([]keeper.Slice, error)
	TPM    func() (id string, err error) // with Join.Attest
}

// Watch checks the membership whenever the agent has received nothing from a leader for a while. It returns ErrRejoined, or
// nil when ctx is done.
func (w Worker) Watch(ctx context.Context, silence func() time.Duration) error {
	scale := w.Join.Config.TimeScale
	for retry.Sleep(ctx, scale.Apply(pollInterval)) == nil {
		if silence() < scale.Apply(maxSilence) {
			continue
		}
		err := w.checkMembership(ctx)
		if errors.Is(err, ErrRejoined) {
			return err
		}
		if err != nil && ctx.Err() == nil {
			w.Join.Log.Warn("the node cannot return to the cluster yet", "err", err, "hint", errs.HintOf(err))
		}
	}
	return nil
}

// AfterFailedJoin tries to remove the cause of the failure. Unless the machine reboots, the caller then tries again.
func (w Worker) AfterFailedJoin(ctx context.Context) {
	_, err := w.Join.NodeDir.Member()
	switch {
	case !errors.Is(err, errs.NotFound):
		err = w.checkMembership(ctx)
	case w.Boot != nil && w.Boot.NextConfig != nil && w.Join.Config.Token != "":
		err = w.joinWithNewToken(ctx)
	default:
		return
	}
	if err != nil && !errors.Is(err, ErrRejoined) && ctx.Err() == nil {
		w.Join.Log.Warn("the node cannot return to the cluster yet", "err", err, "hint", errs.HintOf(err))
	}
}

func (w Worker) isDiskless() bool { return w.Boot != nil && w.Boot.Diskless }

// IsRevoked reports whether the node was removed or replaced, even if the cluster has no record of its key.
func (w Worker) IsRevoked(ctx context.Context) (bool, error) {
	if revoked, err := w.Join.IsRevoked(ctx); revoked || err != nil {
		return revoked, err
	}
	state, err := w.askLeader(ctx)
	return state.GetRevoked(), err
}

func (w Worker) askLeader(ctx context.Context) (*v1.CheckNodeResponse, error) {
	switch {
	case w.Join.Attest != nil:
		id, err := w.TPM()
		if err != nil {
			return nil, err
		}
		return w.Join.CheckNode(ctx, id, "")
	case w.isDiskless():
		return w.Join.CheckNode(ctx, w.Boot.MAC.String(), w.Boot.UUID)
	}
	return w.Join.CheckNode(ctx, "", "")
}

func (w Worker) checkMembership(ctx context.Context) error {
	const op = "check membership"
	state, err := w.askLeader(ctx)
	switch {
	case err != nil && w.Boot != nil:
		return errors.Join(w.findCluster(ctx, err), err)
	case err != nil:
		return err
	case state.Revoked && w.isDiskless():
		return w.reboot(ctx, "the node was removed or replaced")
	case state.Revoked:
		return errs.E(errs.Denied, op, "the node was removed or replaced")
	case !state.Unknown:
		return nil
	case state.Ticket != "":
		return w.rejoin(ctx, state.Ticket)
	case state.Admitted && w.Join.Attest != nil:
		limited, cancel := context.WithTimeout(ctx, attestTimeout)
		defer cancel()
		ticket, err := w.Join.Attest(limited)
		if err != nil {
			return err
		}
		return w.rejoin(ctx, ticket)
	case state.Admitted && w.isDiskless():
		return w.reboot(ctx, "a recovery has lost the node's join")
	}
	chain, err := w.Join.NodeDir.Chain()
	if err != nil {
		return err
	}
	// This may be temporary: `cluster bootstrap --from` knows no workers or machines until it has loaded the backup.
	return errs.E(errs.Denied, op, "the cluster has no record of this node's key %s", pki.CertFingerprint(chain[0])).
		WithHint("`runink doctor` names the repair")
}

func (w Worker) rejoin(ctx context.Context, ticket string) error {
	if err := w.Join.Rejoin(ctx, ticket); err != nil {
		return err
	}
	return ErrRejoined
}
