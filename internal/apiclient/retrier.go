package apiclient

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/retry"
)

// retryable reports whether another attempt may succeed. Retrying is safe because either the call had no effect, or
// its request ID makes it idempotent.
func retryable(err error) bool {
	st, ok := status.FromError(err)
	if !ok {
		return false
	}
	switch st.Code() {
	case codes.Unavailable:
		// A certificate error in our own handshake is not retryable. A status with details is different: it came
		// from a server, so any certificate that it mentions is that server's own. Another control node rejected
		// that certificate, perhaps because the server was removed from the cluster, and a retry elsewhere can
		// succeed.
		return len(st.Details()) > 0 || !isCertificateError(st.Message())
	case codes.DeadlineExceeded:
		// The server returns this code if it does not know whether its Raft proposal was committed.
		return true
	}
	return false
}

type retrier struct {
	c            *Client
	ctx          context.Context
	method       string
	start        time.Time
	deadline     time.Time
	notified     bool // whether Config.Waiting was called
	backoff      retry.Backoff
	foreignPeers int // attempts that reached a peer outside this cluster
	log          *slog.Logger
}

func (c *Client) retrier(ctx context.Context, method string) *retrier {
	now := time.Now()
	return &retrier{
		c: c, ctx: ctx, method: method, start: now, deadline: now.Add(c.cfg.TimeScale.Apply(c.cfg.RetryTimeout)),
		backoff: c.backoffFor(method), log: c.cfg.Log.With("method", method),
	}
}

// skipForeignPeer reports whether err shows that the peer is outside this cluster and there are still other
// addresses to try. For example, a control node whose disk was wiped must not stop the client from trying the
// remaining nodes.
func (r *retrier) skipForeignPeer(err error) bool {
	st, ok := status.FromError(err)
	if !ok || st.Code() != codes.Unavailable || !isCertificateError(st.Message()) {
		return false
	}
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	r.foreignPeers++
	return r.foreignPeers < len(r.c.addrs)
}

// prepareRetry chooses the address for the next attempt and backs off. It returns false if there is no time left to
// retry.
func (r *retrier) prepareRetry(addr string, err error) bool {
	if r.ctx.Err() != nil || time.Now().After(r.deadline) {
		return false
	}
	var hint []string
	if l := LeaderOf(err); l != nil {
		hint = l.GetAddresses()
		if r.c.cfg.Nodes != nil {
			hint = []string{r.c.cfg.Nodes[l.GetNode()]}
		}
	}
	r.log.Debug("trying again", "address", addr, "err", err, "leader", hint)
	redirected := len(hint) > 0 && r.backoff.Retries() == 0 // the leader is known, so there is no need to wait
	if !r.notified && !redirected && r.c.cfg.Waiting != nil && time.Since(r.start) >= waitingNoticeDelay {
		r.notified = true
		r.c.cfg.Waiting(fromStatus(r.method, r.c.addresses(), err), time.Until(r.deadline))
	}
	r.c.failOver(addr, hint)
	delay := r.backoff.Next() // advance the backoff even for a redirect, so that only the first redirect skips the wait
	return redirected || retry.Sleep(r.ctx, delay) == nil
}

// backoffFor returns the delays between the attempts of a call. During an election, all nodes retry at the same time.
// In a large cluster they retry less often, and give precedence to the sessions, on which their leases depend.
func (c *Client) backoffFor(method string) retry.Backoff {
	switch {
	case !c.largeCluster.Load():
		return retry.Jittered(initialBackoff, maxBackoff)
	case method == v1.AgentService_Session_FullMethodName:
		return retry.Jittered(maxBackoff/3, maxBackoff)
	}
	return retry.Jittered(2*maxBackoff, 3*maxBackoff)
}
