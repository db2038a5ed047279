package agent

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/keeper"
)

// prepareAndLaunch launches the workload unless the attempt has been dropped. The caller must close the returned
// handle.
func (t *attempt) prepareAndLaunch(ctx context.Context, assignment *apiv1.SliceAssignment) (*keeper.Handle, error) {
	if reason := t.dropReason(); reason != "" {
		return nil, errs.E(errs.Conflict, "launch slice", "%s", reason)
	}
	t.times.fetching.mark()
	return t.work.Launch(ctx, assignment)
}

// StartSlice asks the keeper to start the slice, and retries for as long as the slice is assigned. It retries while
// the keeper is restarting, while the lease is expired (the next heartbeat renews it), and after errors of the given
// retryable kinds.
func (t *attempt) StartSlice(ctx context.Context, ls *keeper.LaunchSpec, files []*os.File, retryable ...errs.Kind) (*keeper.Handle, error) {
	ls.Fence = t.fence
	retryable = append(retryable, errs.Unavailable, errs.Timeout, errs.Fenced)
	b := retry.Jittered(t.a.cfg.TimeScale.Apply(20*time.Millisecond), t.a.cfg.TimeScale.Apply(time.Second))
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if reason := t.dropReason(); reason != "" {
			return nil, errs.E(errs.Conflict, "launch slice", "%s", reason)
		}
		// Do not use ctx here: a launch abandoned midway could start the slice after it has been reported dead.
		h, err := t.a.cfg.Keeper.Launch(t.a.runCtx, ls, files)
		if !slices.ContainsFunc(retryable, func(k errs.Kind) bool { return errors.Is(err, k) }) || isStaleEpoch(err) {
			return h, err
		}
		t.log.Warn("failed to launch slice; will retry", "err", err)
		if err := b.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// isStaleEpoch reports whether the keeper rejected a launch because the attempt's epoch has already ended. This
// happens if the control plane was restored from an older state, and so assigns an attempt that has already run. The
// agent must then report the exit again, so that the leader moves on to the next epoch.
func isStaleEpoch(err error) bool { return isFencedBy(err, keeper.FieldEpoch) }

// isFencedBy reports whether err wraps an errs.Fenced that names the field.
func isFencedBy(err error, field string) bool {
	for e, ok := errors.AsType[*errs.Error](err); ok; e, ok = errors.AsType[*errs.Error](e.Err) {
		if e.Kind == errs.Fenced && e.Field == field {
			return true
		}
	}
	return false
}

// Link returns the slice's network link. A slice whose edges all stay on this node gets no link, because it has
// nothing to reach.
func (t *attempt) Link(assignment *apiv1.SliceAssignment) (n *keeper.Net, ok bool, err error) {
	if !workload.HasRemotePeers(assignment, t.a.cfg.Node) {
		return nil, false, nil
	}
	addr, err := netip.ParseAddr(assignment.Address)
	if err != nil {
		return nil, false, errs.E(errs.Internal, "launch slice", "address of %s: %w", t.id, err)
	}
	return &keeper.Net{Address: addr, Gateway: gateway(t.a.cfg.Prefix), HostIf: netpol.HostIf(addr)}, true, nil
}

// gateway returns the node's own overlay address, which is the first address in its /64.
func gateway(prefix netip.Prefix) netip.Addr { return prefix.Masked().Addr().Next() }

func (t *attempt) policy(assignment *apiv1.SliceAssignment, n *keeper.Net, peers *workload.Peers) netpol.Slice {
	p := netpol.Slice{HostIf: n.HostIf, Address: n.Address, Peers: jobPeers(assignment), Edges: peerEdges(n.Address, peers)}
	for _, e := range assignment.Edges {
		peer, err := netip.ParseAddr(e.PeerAddress)
		if err != nil || e.PeerNode == t.a.cfg.Node {
			continue // local edges need no rule, and an invalid address gets none
		}
		if e.Out {
			p.Edges = append(p.Edges, netpol.Edge{Producer: n.Address, Consumer: peer})
		} else {
			p.Edges = append(p.Edges, netpol.Edge{Producer: peer, Consumer: n.Address})
		}
	}
	return p
}

// RetryWhilePlaced retries a call that the leader allows only for attempts placed on this node.
func (t *attempt) RetryWhilePlaced(ctx context.Context, op string, call func(context.Context) error) error {
	return t.a.node.Retry(ctx, t.log, op, func(ctx context.Context) error { return denialAsOutage(call(ctx)) })
}

// denialAsOutage converts the error for an attempt that is no longer placed here, or is being stopped. That is not the
// slice's fault, so the caller keeps retrying until the new desired state arrives and cancels its context.
func denialAsOutage(err error) error {
	if errors.Is(err, errs.Denied) {
		return errs.E(errs.Unavailable, "", "%w", err)
	}
	return err
}

// jobPeers returns the addresses of the job's other slices. Invalid addresses are skipped, so the policy stays
// closed for them.
func jobPeers(assignment *apiv1.SliceAssignment) (peers []netip.Addr) {
	for _, text := range assignment.JobPeers {
		if addr, err := netip.ParseAddr(text); err == nil {
			peers = append(peers, addr)
		}
	}
	return peers
}
