package netd

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"time"

	"github.com/runink/runink/internal/retry"
)

// transport exchanges messages with DHCP servers. Each method tries for several seconds. It returns a validated
// lease, errNak if a server rejects the request, or another error.
type transport interface {
	Discover(ctx context.Context) (*lease, error)                             // asks any server for any address
	DiscoverOther(ctx context.Context, excluded []netip.Addr) (*lease, error) // asks any server that is not excluded for any address
	Confirm(ctx context.Context, l *lease) (*lease, error)                    // asks any server for l's address, after the link was down (INIT-REBOOT)
	Renew(ctx context.Context, l *lease) (*lease, error)                      // asks the server that granted l for l's address
	Rebind(ctx context.Context, l *lease) (*lease, error)                     // asks any server for l's address
}

// errNak means that the server has withdrawn the address (DHCPNAK).
var errNak = errors.New("the DHCP server rejected the request (NAK)")

// client maintains the lease of one interface. It implements the state machine of RFC 2131, figure 5, except that a
// node never releases a lease. It is not safe for concurrent use.
type client struct {
	transport    transport
	log          *slog.Logger
	carrier      *watchedFlag
	bind         func(*lease) error // applies a lease to the interface; a nil lease removes it
	lease        *lease             // the currently bound lease
	carrierDowns int                // how often the carrier had gone down when the lease was last known to be valid
	failures     int                // consecutive failed attempts to discover a lease
	retryAt      time.Time          // when to retry after a failed attempt to extend the lease

	trial // see trial.go
}

// Delays between failed attempts.
const (
	initialBackoff = time.Second
	maxBackoff     = 30 * time.Second
	minRenew       = 5 * time.Second
	inUseWait      = 10 * time.Second // after an address conflict (RFC 2131, 3.1, step 5)
)

// run maintains a lease until ctx is done. It leaves the address configured on return, because the kernel removes
// the address when the lease expires.
func (c *client) run(ctx context.Context) {
	for ctx.Err() == nil {
		up, downs, changed := c.carrier.get()
		switch {
		case !up:
			// No server is reachable without a carrier, but the lease can still expire.
			wait(ctx, c.remaining(), changed)
			c.expire()
		case c.lease == nil:
			c.carrierDowns = downs
			c.discover(ctx, changed)
		case downs != c.carrierDowns:
			c.carrierDowns = downs
			c.confirm(ctx)
		case c.untilRenewal() <= 0:
			c.extend(ctx)
		case c.untilSearch() <= 0:
			c.searchOtherServer(ctx)
		default:
			wait(ctx, min(c.untilRenewal(), c.untilSearch()), changed)
		}
	}
}

func (c *client) remaining() time.Duration {
	if c.lease == nil || c.lease.ttl == forever {
		return forever
	}
	return c.lease.ttl - time.Since(c.lease.start)
}

// wait returns after d, when changed is closed, or when ctx is done.
func wait(ctx context.Context, d time.Duration, changed <-chan struct{}) {
	if d == forever {
		select {
		case <-changed:
		case <-ctx.Done():
		}
		return
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-changed:
	case <-ctx.Done():
	}
}

func (c *client) expire() {
	if c.lease != nil && c.remaining() <= 0 {
		c.drop("the lease expired")
	}
}

func (c *client) drop(reason string) {
	c.log.Warn("dropping address", "address", c.lease.addr, "why", reason)
	if err := c.bind(nil); err != nil {
		c.log.Error("cannot remove address", "address", c.lease.addr, "err", err)
	}
	c.lease = nil
}

// accept binds a lease.
func (c *client) accept(l *lease, how string) error {
	if err := c.bind(l); err != nil {
		return err
	}
	if newServer := c.lease == nil || c.lease.server != l.server; newServer && c.reachable != nil {
		c.begin()
	}
	if c.lease == nil || c.lease.addr != l.addr {
		c.log.Info("address", "address", l.addr, "how", how, "server", l.server, "lease", l.ttl, "routers", l.routers, "dns", l.dns, "ntp", l.ntp)
	} else {
		c.log.Debug("lease extended", "address", l.addr, "how", how, "lease", l.ttl)
	}
	c.lease, c.retryAt = l, time.Time{}
	return nil
}

func (c *client) discover(ctx context.Context, changed <-chan struct{}) {
	l, err := c.transport.Discover(ctx)
	if err == nil {
		err = c.accept(l, "discovered")
	}
	if err == nil {
		c.failures = 0
		return
	}
	if ctx.Err() != nil {
		return
	}
	first := initialBackoff
	if errors.Is(err, errInUse) {
		first = inUseWait
	}
	delay := retry.Exponential(first, maxBackoff).Delay(c.failures)
	c.failures++
	c.log.Warn("no lease", "err", err, "again_in", delay)
	wait(ctx, delay, changed)
}

// confirm asks whether the address is still valid after the link was down. If no server replies, the address is kept
// until the lease expires (RFC 2131, 3.2).
func (c *client) confirm(ctx context.Context) {
	l, err := c.transport.Confirm(ctx, c.lease)
	if err == nil {
		err = c.accept(l, "confirmed")
	}
	switch {
	case err == nil:
	case errors.Is(err, errNak):
		c.drop("the link came back up on a different network")
	case ctx.Err() == nil:
		c.log.Warn("lease not confirmed after the link was down; keeping it", "err", err)
	}
}

// untilRenewal returns the time until the lease must be extended or dropped.
func (c *client) untilRenewal() time.Duration {
	l := c.lease
	if l.ttl == forever {
		return forever
	}
	age := time.Since(l.start)
	if age < l.t1 {
		return l.t1 - age
	}
	return min(time.Until(c.retryAt), l.ttl-age)
}

// extend makes one attempt to extend the lease. The attempt ends no later than the next state transition, which is
// T2 or the lease's expiry. After a failure, the client waits for half of the time remaining until that transition,
// but at least minRenew (RFC 2131, 4.4.5).
func (c *client) extend(ctx context.Context) {
	old := c.lease
	age := time.Since(old.start)
	how, request, until := "renewed", c.transport.Renew, old.t2
	switch {
	case age >= old.ttl:
		c.drop("the lease expired")
		return
	case age >= old.t2:
		how, request, until = "rebound", c.transport.Rebind, old.ttl
	}
	bounded, cancel := context.WithTimeout(ctx, until-age)
	defer cancel()
	l, err := request(bounded, old)
	if err == nil {
		err = c.accept(l, how)
	}
	switch {
	case err == nil:
	case errors.Is(err, errNak):
		c.drop(err.Error())
	case ctx.Err() == nil:
		remaining := until - time.Since(old.start)
		d := min(max(remaining/2, minRenew), max(remaining, 0))
		c.retryAt = time.Now().Add(d)
		c.log.Warn("cannot extend lease", "how", how, "err", err, "again_in", d)
	}
}
