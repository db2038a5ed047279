package direct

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
	"time"

	"github.com/runink/runink/internal/trust/pki"
)

// Two agents can leave their TLS session without losing a byte, because they take turns. The caller sends nothing between
// its request and the response. The other agent sends nothing after the response until the calling slice has begun its
// own handshake.

// Route is the HTTP route on which an agent serves its Router to other agents.
const Route = "POST /direct"

// request asks for a connection between two slices.
type request struct {
	From netip.Addr `json:"from"`
	To   netip.Addr `json:"to"`
}

// errRefused means that an agent offers direct connections, but not this one.
var errRefused = errors.New("the peer's agent has refused the connection")

// connectTimeout is short, because a task waits for it if a firewall drops the packets. The time scale applies.
const connectTimeout = time.Second

// dialAgent returns an unencrypted connection to a slice on node n.
func (r *Router) dialAgent(ctx context.Context, n Node, q request) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.TimeScale.Apply(requestTimeout))
	defer cancel()
	c, err := (&net.Dialer{Timeout: r.cfg.TimeScale.Apply(connectTimeout)}).DialContext(ctx, "tcp", n.Agent.String())
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	if err := ask(tls.Client(c, r.cfg.TLS), n, q); !stop() || err != nil {
		c.Close()
		return nil, errors.Join(err, ctx.Err())
	}
	return c, nil
}

func ask(c *tls.Conn, n Node, q request) error {
	body, err := json.Marshal(q)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", Route, n.Agent, len(body), body); err != nil {
		return err
	}
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return err
	}
	switch res.StatusCode {
	case http.StatusSwitchingProtocols:
		return nil
	case http.StatusForbidden:
		return errRefused
	}
	return fmt.Errorf("its response is %s", res.Status)
}

// ServeHTTP handles the request of another agent. The HTTP server has already verified the caller's certificate.
func (r *Router) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	var q request
	if err := json.NewDecoder(io.LimitReader(req.Body, 1024)).Decode(&q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	id, err := pki.Recheck(req.TLS.PeerCertificates, time.Time{})
	if owner, ok := r.cfg.NodeOf(q.From); err != nil || !ok || id.Kind != pki.Node || id.Name != owner.Name {
		http.Error(w, "the certificate of the source's node is required", http.StatusForbidden)
		return
	}
	to, ctx, done, err := r.admit(q.To, q.From)
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	defer done()
	dialing, cancel := context.WithTimeout(ctx, r.cfg.TimeScale.Apply(requestTimeout))
	defer cancel()
	slice, err := to.Dial(dialing)
	if err != nil {
		http.Error(w, err.Error(), http.StatusForbidden)
		return
	}
	defer slice.Close()
	hijacked, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	remote := hijacked.(*tls.Conn).NetConn()
	defer remote.Close()
	if _, err := io.WriteString(hijacked, "HTTP/1.1 101 Switching Protocols\r\n\r\n"); err == nil {
		join(ctx, slice, remote)
	}
}
