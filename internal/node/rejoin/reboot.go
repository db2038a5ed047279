package rejoin

import (
	"context"
	"errors"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/slice/keeper"
)

// rebootIfMoved reboots an idle machine that knows none of the cluster's present roots, or none of its addresses. No
// leader can tell it so, and the boot server's word is not authenticated, so running work comes first.
func (w Worker) rebootIfMoved(ctx context.Context) error {
	if moved, err := w.isIdleAndMoved(ctx); !moved {
		return err
	}
	if err := w.backOff(ctx, "the cluster has a new root CA or new addresses"); err != nil {
		return err
	}
	if moved, err := w.isIdleAndMoved(ctx); !moved { // a session may have opened in the meantime
		return err
	}
	return w.rebootNow(ctx)
}

func (w Worker) isIdleAndMoved(ctx context.Context) (bool, error) {
	cluster, err := w.Boot.AskServer(ctx)
	if err != nil || len(cluster.Roots) == 0 {
		return false, err
	}
	controls, err := w.Join.NodeDir.ControlNodes()
	if err != nil {
		return false, err
	}
	roots, err := w.Join.NodeDir.Roots()
	if err != nil && !errors.Is(err, errs.NotFound) {
		return false, err
	}
	pins := []string{w.Join.Config.CA}
	for _, root := range roots {
		pins = append(pins, pki.CertFingerprint(root))
	}
	if overlap(cluster.Roots, pins) && overlap(cluster.Addresses, controls.Addresses(w.Join.Config.Join)) {
		return false, nil
	}
	all, err := w.Slices(ctx)
	return err == nil && !slices.ContainsFunc(all, func(s keeper.Slice) bool { return s.Exit == nil }), err
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}

// reboot waits for the boot server first, because some firmware gives up if nothing answers.
func (w Worker) reboot(ctx context.Context, reason string) error {
	if err := w.backOff(ctx, reason); err != nil {
		return err
	}
	scale := w.Join.Config.TimeScale
	for start := time.Now(); time.Since(start) < scale.Apply(bootServerTimeout); {
		_, err := w.Boot.AskServer(ctx)
		if err == nil {
			break
		}
		w.Join.Log.Warn("the reboot is waiting for the boot server", "err", err)
		// Asking keeps the node in the leader's list of refused nodes. A later recovery may also have brought its key back.
		if state, err := w.Join.CheckNode(ctx, w.Boot.MAC.String()); err == nil && !state.Unknown && !state.Revoked {
			return nil
		}
		if err := retry.Sleep(ctx, scale.Apply(pollInterval)); err != nil {
			return err
		}
	}
	return w.rebootNow(ctx)
}

func (w Worker) backOff(ctx context.Context, reason string) error {
	delay := w.Join.Config.TimeScale.Apply(retry.Jittered(firstRebootDelay, maxRebootDelay).Delay(w.Boot.Repeats))
	w.Join.Log.Warn("the machine will reboot to join again", "why", reason, "after", delay.Round(time.Second))
	return retry.Sleep(ctx, delay)
}

// rebootNow returns when the shutdown ends ctx.
func (w Worker) rebootNow(ctx context.Context) error {
	if err := w.Boot.Reboot(); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// Describe implements netboot.Config.Describe.
func Describe(ctx context.Context, api v1.MachineServiceClient) (c netboot.Cluster, err error) {
	trust, err := api.GetTrust(ctx, &v1.GetTrustRequest{})
	if err != nil {
		err = apiclient.FromStatus(v1.MachineService_GetTrust_FullMethodName, err)
		if errors.Is(err, errs.Unimplemented) {
			return c, nil
		}
		return c, err
	}
	chain, err := pki.ParseChain(trust.AuthorityChain)
	for _, root := range pki.Roots(chain) {
		c.Roots = append(c.Roots, pki.CertFingerprint(root))
	}
	c.Addresses = trust.Addresses
	return c, err
}
