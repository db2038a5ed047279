package ports

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/netpol"
)

// Route is where an agent serves its Router to other agents.
const Route = "POST /ports"

// question asks a node for a connection to a user's listener.
type question struct {
	UID uint32         `json:"uid"`
	To  netip.AddrPort `json:"to"`
	// Herd and Run are those of the job that asks. A job reaches only jobs of its own herd.
	Herd string `json:"herd,omitempty"`
	Run  string `json:"run,omitempty"`
	// Shared says that To leads to the asker's own job unless that has no such listener. Other jobs do not count then.
	Shared bool `json:"shared,omitempty"`
}

// errNobody says that the user has no such listener that the caller could not reach by itself.
var errNobody = errors.New("the user does not listen there")

// ask returns a connection to a listener on a node.
func (r *Router) ask(ctx context.Context, n Node, q question) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Timeout)
	defer cancel()
	if n.Name == r.cfg.Node {
		return r.connect(ctx, q, n.Name)
	} else if len(n.Addresses) == 0 {
		return nil, errNobody
	}
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	address := netip.AddrPortFrom(n.Addresses[0], nodecfg.PortMetrics).String()
	c, err := (&tls.Dialer{Config: r.cfg.TLS}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	waiting := context.AfterFunc(ctx, func() { c.Close() })
	in := bufio.NewReader(c)
	var answer *http.Response
	if _, err = fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", Route, address, len(body), body); err == nil {
		answer, err = http.ReadResponse(in, nil)
	}
	if err == nil && answer.StatusCode == http.StatusNotFound { // also from an agent of an earlier release
		err = errNobody
	} else if err == nil && answer.StatusCode != http.StatusSwitchingProtocols {
		why, readErr := io.ReadAll(io.LimitReader(answer.Body, 1024))
		err = errors.Join(fmt.Errorf("node %s: %s", n.Name, strings.TrimSpace(string(why))), readErr)
	}
	if !waiting() || err != nil {
		c.Close()
		return nil, errors.Join(err, ctx.Err())
	}
	return buffered{c.(*tls.Conn), in}, nil
}

// buffered is a connection whose first bytes may have been read.
type buffered struct {
	*tls.Conn
	in io.Reader
}

func (b buffered) Read(p []byte) (int, error) { return b.in.Read(p) }

// ServeHTTP answers the question of another node. The server has verified its certificate.
func (r *Router) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var q question
	id, err := pki.Again(req.TLS.PeerCertificates, time.Time{})
	if err != nil || id.Kind != pki.Node {
		http.Error(w, "only nodes may ask", http.StatusForbidden)
		return
	}
	if err := json.NewDecoder(io.LimitReader(req.Body, 1024)).Decode(&q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	done, ok := r.admit(q.UID)
	if !ok {
		http.Error(w, "the user has too many connections", http.StatusTooManyRequests)
		return
	}
	defer done()
	ctx, cancel := context.WithTimeout(req.Context(), r.cfg.Timeout)
	defer cancel()
	server, err := r.connect(ctx, q, id.Name)
	if errors.Is(err, errNobody) {
		http.NotFound(w, req)
		return
	} else if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer server.Close()
	client, in, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer client.Close()
	if _, err := io.WriteString(client, "HTTP/1.1 101 Switching Protocols\r\n\r\n"); err == nil {
		egress.Join(client, in, server)
	}
}

// connect dials the user's listener in a job of this node, or for a job also on this node itself if it is a submit host.
func (r *Router) connect(ctx context.Context, q question, asker string) (net.Conn, error) {
	self, _ := r.Named(r.cfg.Node)
	for _, j := range r.jobsFor(q) {
		var found []netpol.Listener
		if j.Enter(func() (err error) {
			found, err = netpol.Listeners(q.To.Port())
			return err
		}) != nil || len(found) == 0 {
			continue // or it has just ended
		} else if j.Run == q.Run && (q.Shared || asker == r.cfg.Node) {
			return nil, errNobody
		}
		if err := r.vouch(ctx, asker, q.UID); err != nil {
			return nil, err
		}
		var c net.Conn
		err := j.Enter(func() (err error) {
			c, err = dial(ctx, found[0].Address, q.To.Port())
			return err
		})
		return c, err
	}
	if !self.Submits || q.Run == "" || Jobs.Contains(q.To.Addr()) && !q.Shared {
		return nil, errNobody
	}
	return r.connectDriver(ctx, q, asker)
}

// jobsFor returns the jobs that a question may reach, the asker's own first.
func (r *Router) jobsFor(q question) (jobs []*Job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for j := range r.jobs {
		switch {
		case j.UID != q.UID || q.Herd != "" && j.Herd != q.Herd || Jobs.Contains(q.To.Addr()) && j.Address != q.To.Addr():
		case j.Run == q.Run:
			jobs = slices.Insert(jobs, 0, j)
		case !q.Shared:
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// connectDriver dials a listener of the host. All sockets on the port must be the user's, before and after the call, because
// the kernel chooses among them.
func (r *Router) connectDriver(ctx context.Context, q question, asker string) (net.Conn, error) {
	own := func() (found []netpol.Listener, err error) {
		found, err = netpol.Listeners(q.To.Port())
		if err == nil && (len(found) == 0 || slices.ContainsFunc(found, func(l netpol.Listener) bool { return l.UID != q.UID })) {
			err = errNobody
		}
		return found, err
	}
	before, err := own()
	if err == nil {
		err = r.vouch(ctx, asker, q.UID)
	}
	if err != nil {
		return nil, err
	}
	best := before[max(0, slices.IndexFunc(before, func(l netpol.Listener) bool { return l.Address == q.To.Addr() }))]
	c, err := dial(ctx, best.Address, q.To.Port())
	if err != nil {
		return nil, err
	}
	// A listener that has gone may have been closed by the driver after this connection, as one for a single worker is.
	if after, err := netpol.Listeners(q.To.Port()); err != nil || slices.ContainsFunc(after, func(l netpol.Listener) bool { return l.UID != q.UID }) {
		return nil, errors.Join(errNobody, err, c.Close())
	}
	return c, nil
}

// dial makes its socket on the calling thread. An unspecified address of IPv6 also stands for those of IPv4.
func dial(ctx context.Context, listener netip.Addr, port uint16) (net.Conn, error) {
	if listener == netip.IPv6Unspecified() {
		listener = netip.IPv6Loopback()
	} else if listener.IsUnspecified() {
		listener = loopback
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", netip.AddrPortFrom(listener, port).String())
}

type voucher struct {
	node string
	uid  uint32
}

// vouchedFor is how long the leader's word holds, so that a burst of connections asks once.
const vouchedFor = 10 * time.Second

func (r *Router) vouch(ctx context.Context, node string, uid uint32) error {
	if n, _ := r.Named(node); n.Submits || node == r.cfg.Node {
		return nil
	}
	r.mu.Lock()
	since := time.Since(r.vouched[voucher{node, uid}])
	r.mu.Unlock()
	if since < vouchedFor {
		return nil
	}
	if err := r.cfg.Vouch(ctx, node, uid); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.vouched[voucher{node, uid}] = time.Now()
	return nil
}
