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
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/netpol"
)

// Route is the HTTP route on which an agent serves its Router to other agents.
const Route = "POST /ports"

// dialRequest asks a node for a connection to a user's listener.
type dialRequest struct {
	UID uint32         `json:"uid"`
	To  netip.AddrPort `json:"to"`
	// Herd and Run identify the requesting job. A job can reach only jobs of its own herd.
	Herd string `json:"herd,omitempty"`
	Run  string `json:"run,omitempty"`
	// Shared means that To has two meanings: it is the requesting job's address on one of its nodes, and it also
	// stands for that node, which is a submit host. If the requesting job itself listens on the port, it takes
	// precedence over the host's listeners. The user's other jobs are not considered if Shared is set.
	Shared bool `json:"shared,omitempty"`
}

// errNoListener means that the user has no matching listener, or that the caller can reach the listener without a
// proxy.
var errNoListener = errors.New("the user has no listener at that address")

// dialNode returns a connection to a user's listener on node n.
func (r *Router) dialNode(ctx context.Context, n Node, q dialRequest) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Timeout)
	defer cancel()
	if n.Name == r.cfg.Node {
		return r.connect(ctx, q, n.Name)
	} else if len(n.Addresses) == 0 {
		return nil, errNoListener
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
	stopClose := context.AfterFunc(ctx, func() { c.Close() })
	in := bufio.NewReader(c)
	var resp *http.Response
	if _, err = fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", Route, address, len(body), body); err == nil {
		resp, err = http.ReadResponse(in, nil)
	}
	if err == nil && resp.StatusCode == http.StatusNotFound {
		err = errNoListener
	} else if err == nil && resp.StatusCode != http.StatusSwitchingProtocols {
		reason, readErr := io.ReadAll(io.LimitReader(resp.Body, 1024))
		err = errors.Join(fmt.Errorf("node %s: %s", n.Name, strings.TrimSpace(string(reason))), readErr)
	}
	if !stopClose() || err != nil {
		c.Close()
		return nil, errors.Join(err, ctx.Err())
	}
	return bufferedConn{c.(*tls.Conn), in}, nil
}

// bufferedConn is a connection whose first bytes may already be in a read buffer.
type bufferedConn struct {
	*tls.Conn
	in io.Reader
}

func (b bufferedConn) Read(p []byte) (int, error) { return b.in.Read(p) }

// ServeHTTP handles a dialRequest from another node. The HTTP server has already verified that node's certificate.
func (r *Router) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var q dialRequest
	id, err := pki.Recheck(req.TLS.PeerCertificates, time.Time{})
	if err != nil || id.Kind != pki.Node {
		http.Error(w, "a node certificate is required", http.StatusForbidden)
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
	if errors.Is(err, errNoListener) {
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

// connect dials the user's listener in a job on this node. If the request comes from a job and this node is a submit
// host, it also considers the host's own listeners.
func (r *Router) connect(ctx context.Context, q dialRequest, requester string) (net.Conn, error) {
	self, _ := r.NodeByName(r.cfg.Node)
	for _, j := range r.jobsFor(q) {
		var listeners []netpol.Listener
		if j.Enter(func() (err error) {
			listeners, err = netpol.Listeners(q.To.Port())
			return err
		}) != nil || len(listeners) == 0 {
			continue // no listener, or the job has just ended
		} else if j.Run == q.Run && (q.Shared || requester == r.cfg.Node) {
			return nil, errNoListener
		}
		if err := r.authorize(ctx, requester, q.UID); err != nil {
			return nil, err
		}
		var c net.Conn
		err := j.Enter(func() (err error) {
			c, err = dial(ctx, listeners[0].Address, q.To.Port())
			return err
		})
		return c, err
	}
	if !self.SubmitHost || q.Run == "" || Jobs.Contains(q.To.Addr()) && !q.Shared {
		return nil, errNoListener
	}
	return r.connectHost(ctx, q, requester)
}

// jobsFor returns the jobs that a request may reach, with the requester's own job first.
func (r *Router) jobsFor(q dialRequest) (jobs []*Job) {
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

// connectHost dials a listener on the host itself, such as a framework's driver. The kernel may route the connection
// to any socket on the port, so all of those sockets must belong to the user, both before and after the dial.
func (r *Router) connectHost(ctx context.Context, q dialRequest, requester string) (net.Conn, error) {
	userListeners := func() (found []netpol.Listener, err error) {
		found, err = netpol.Listeners(q.To.Port())
		if err == nil && (len(found) == 0 || slices.ContainsFunc(found, func(l netpol.Listener) bool { return l.UID != q.UID })) {
			err = errNoListener
		}
		return found, err
	}
	listenersBefore, err := userListeners()
	if err == nil {
		err = r.authorize(ctx, requester, q.UID)
	}
	if err != nil {
		return nil, err
	}
	best := listenersBefore[max(0, slices.IndexFunc(listenersBefore, func(l netpol.Listener) bool { return l.Address == q.To.Addr() }))]
	c, err := dial(ctx, best.Address, q.To.Port())
	if err != nil {
		return nil, err
	}
	// It is fine if the listener is gone now. A driver that expects a single worker closes its listener after
	// accepting the connection.
	if listenersAfter, err := netpol.Listeners(q.To.Port()); err != nil || slices.ContainsFunc(listenersAfter, func(l netpol.Listener) bool { return l.UID != q.UID }) {
		return nil, errors.Join(errNoListener, err, c.Close())
	}
	return c, nil
}

// dial connects to a local listener, creating the socket on the calling thread. A listener on the unspecified IPv6
// address also covers IPv4.
func dial(ctx context.Context, listener netip.Addr, port uint16) (net.Conn, error) {
	if listener == netip.IPv6Unspecified() {
		listener = netip.IPv6Loopback()
	} else if listener.IsUnspecified() {
		listener = loopback
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", netip.AddrPortFrom(listener, port).String())
}

type authorizationKey struct {
	node string
	uid  uint32
}

// authorizationTTL is how long the leader's authorization is cached, so that a burst of connections needs only one
// request.
const authorizationTTL = 10 * time.Second

func (r *Router) authorize(ctx context.Context, node string, uid uint32) error {
	if n, _ := r.NodeByName(node); n.SubmitHost || node == r.cfg.Node {
		return nil
	}
	r.mu.Lock()
	at, authorized := r.authorized[authorizationKey{node, uid}]
	r.mu.Unlock()
	if authorized && (time.Since(at) < authorizationTTL || !r.cfg.Connected()) {
		return nil
	}
	if err := r.cfg.Authorize(ctx, node, uid); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.authorized[authorizationKey{node, uid}] = time.Now()
	return nil
}
