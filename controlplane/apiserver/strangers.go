package apiserver

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// Strangers are callers that have shown no certificate, key or token that is right. Anybody who
// reaches the port is one, so nothing that they send costs an entry in Barn, and what one address
// takes leaves the others theirs.

// turnedAway remembers strangers that were refused, for the operator's eyes: a machine with a wrong pin
// or a mistyped token is seen nowhere else. It is in this process's memory only. Safe for
// concurrent use.
type turnedAway struct {
	mu  sync.Mutex
	all []strangerRefused // oldest first
}

type strangerRefused struct {
	entry *v1.AuditEntry
	from  string
}

// Bounds of turnedAway: all, and those of one address.
const (
	maxTurnedAway = 512
	eachTurned    = 8
)

// add remembers a refusal, in place of the oldest one of the same address if there are many. index
// is that of the newest entry that Barn has.
func (t *turnedAway) add(index uint64, from, action string, detail map[string]string, why string) {
	detail["remote"], detail["reason"], detail["kept"] = from, clip(why, 500), "in memory"
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest, n := 0, 0
	for i, r := range slices.Backward(t.all) {
		if r.from == from {
			oldest, n = i, n+1
		}
	}
	if n >= eachTurned || len(t.all) >= maxTurnedAway {
		t.all = slices.Delete(t.all, oldest, oldest+1)
	}
	t.all = append(t.all, strangerRefused{from: from, entry: &v1.AuditEntry{
		Index: index, Time: timestamppb.Now(), Principal: "anonymous", Action: action, Outcome: errs.Denied.String(), Detail: detail,
	}})
}

// newest returns the refusals behind a log index, newest first.
func (t *turnedAway) newest(after uint64) []*v1.AuditEntry {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []*v1.AuditEntry
	for _, r := range slices.Backward(t.all) {
		if r.entry.Index > after {
			out = append(out, r.entry)
		}
	}
	return out
}

// mergeNewest joins two lists of audit entries that are sorted by index, newest first.
func mergeNewest(a, b []*v1.AuditEntry) []*v1.AuditEntry {
	out := slices.Concat(a, b)
	slices.SortStableFunc(out, func(x, y *v1.AuditEntry) int {
		return cmp.Or(cmp.Compare(y.Index, x.Index), y.Time.AsTime().Compare(x.Time.AsTime()))
	})
	return out
}

// mdRemote is metadata between control nodes: the address of the caller that a follower forwards.
const mdRemote = "runink-remote"

// remoteOf is where an RPC comes from, as limits by address count it. Of a control node that does not
// say so it is that node.
func remoteOf(ctx context.Context) string {
	if r, ok := ctx.Value(remoteKey{}).(string); ok {
		return r
	}
	if p, ok := peer.FromContext(ctx); ok {
		return shareOf(p.Addr)
	}
	return ""
}

type remoteKey struct{}

// withRemote takes the address over that a control node forwarded.
func withRemote(ctx context.Context, md metadata.MD, p Principal) context.Context {
	if r := md.Get(mdRemote); p.forwarded && len(r) == 1 {
		return context.WithValue(ctx, remoteKey{}, r[0])
	}
	return ctx
}

// shareOf names whose limits an address counts to.
func shareOf(a net.Addr) string {
	switch p := accept.Holder(a); {
	case !p.IsValid():
		return ""
	case p.IsSingleIP():
		return p.Addr().String()
	default:
		return p.String()
	}
}

// shareOfText is shareOf for an address as text; "" if it is none.
func shareOfText(text string) string {
	a, err := netip.ParseAddr(text)
	if err != nil {
		return ""
	}
	return shareOf(net.TCPAddrFromAddrPort(netip.AddrPortFrom(a, 0)))
}

// Bounds of what strangers do at once. A request may have 4 MiB, and is in memory before anybody
// looks at it.
const (
	strangerCalls     = 256
	strangerCallsEach = 16
	strangerConns     = 1024 // connections without a certificate, which API keys use as well
	strangerConnsEach = 256
)

// tap bounds how many calls of strangers, and of each herd, are received at once.
func (r *router) tap(ctx context.Context, info *tap.Info) (context.Context, error) {
	pr, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, nil
	}
	t, ok := pr.AuthInfo.(handshaken)
	if !ok || len(t.State.PeerCertificates) > 0 { // the gateway of REST, which has limits of its own, or a verified caller
		return ctx, nil
	}
	if p, known, err := r.auth.caller(ctx, info.Header); err == nil && known && bearer(info.Header) != "" {
		return r.admit(ctx, p, info.FullMethodName)
	}
	if !r.strangers.Take(pr.Addr) {
		return nil, apiclient.Status(errs.E(errs.Unavailable, info.FullMethodName, "there are too many calls at once from %s without a certificate or a known key", shareOf(pr.Addr)).
			WithHint("try again in a moment"), nil)
	}
	context.AfterFunc(ctx, func() { r.strangers.Give(pr.Addr) })
	return ctx, nil
}

// strangerConn gives its place back when it is closed.
type strangerConn struct {
	net.Conn
	close sync.Once
	give  func()
	web   atomic.Int32 // of an HTTP connection
}

func (c *strangerConn) Close() error {
	err := c.Conn.Close()
	c.close.Do(func() {
		if c.give != nil {
			c.give()
		}
	})
	return err
}
