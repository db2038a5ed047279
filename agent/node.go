package agent

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

// node implements workload.Node. It is a separate type, so that these methods are not part of Agent's API.
type node struct{ a *Agent }

func (n node) Name() string                         { return n.a.cfg.Node }
func (n node) API() grpc.ClientConnInterface        { return n.a.cfg.API }
func (n node) Scaled(d time.Duration) time.Duration { return n.a.cfg.TimeScale.Apply(d) }
func (n node) Boottime() time.Duration              { return n.a.cfg.Machine.Boottime() }
func (n node) Context() context.Context             { return n.a.runCtx }
func (n node) Connected() bool                      { return n.a.connected.Load() != nil }
func (n node) Go(f func())                          { n.a.wg.Go(f) }

// Retry calls fn until it succeeds, fails permanently, or ctx is done. Errors that a new leader, a repaired network,
// a renewed certificate or freed disk space can resolve are retried indefinitely, because an output must not be lost just because it
// cannot be stored right now.
func (n node) Retry(ctx context.Context, log *slog.Logger, op string, fn func(context.Context) error) error {
	b := retry.Jittered(n.Scaled(100*time.Millisecond), n.Scaled(5*time.Second))
	for {
		err := fn(ctx)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		}
		switch errs.KindOf(err) {
		case errs.Unavailable, errs.Timeout, errs.Unauthenticated, errs.Exhausted, errs.Internal, errs.Conflict:
		default:
			return errs.Wrap(op, err)
		}
		log.Warn("operation failed; will retry", "what", op, "err", err)
		if err := b.Wait(ctx); err != nil {
			return err
		}
	}
}

// ClusterAddressMatcher returns a function that reports whether an address belongs to this node, a listed peer or a
// slice. It uses a snapshot of the current addresses.
func (n node) ClusterAddressMatcher() func(netip.Addr) bool {
	nets := []netip.Prefix{n.a.cfg.Prefix}
	addrs := nodecfg.ParseAddresses(n.a.cfg.Addresses())
	if localAddrs, err := net.InterfaceAddrs(); err == nil {
		for _, addr := range localAddrs {
			if p, err := netip.ParsePrefix(addr.String()); err == nil {
				addrs = append(addrs, p.Addr())
			}
		}
	}
	for _, p := range n.a.peers.list() {
		addrs = append(addrs, nodecfg.ParseAddresses(p.Addresses)...)
		if prefix, err := netip.ParsePrefix(p.Prefix); err == nil {
			nets = append(nets, prefix)
		}
	}
	return func(ip netip.Addr) bool {
		return slices.Contains(addrs, ip) || slices.ContainsFunc(nets, func(n netip.Prefix) bool { return n.Contains(ip) })
	}
}

func (n node) FindUnlistedPeer(ctx context.Context, a netip.Addr) (*apiv1.Peer, error) {
	return n.a.peers.findUnlisted(ctx, n.API(), n.Connected(), a)
}

func (n node) IsUnlistedPeer(ctx context.Context, a netip.Addr) (bool, error) {
	p, err := n.FindUnlistedPeer(ctx, a)
	return p != nil, err
}

func (n node) ConnectedFor() time.Duration {
	if since := n.a.connected.Load(); since != nil {
		return time.Since(*since)
	}
	return 0
}
