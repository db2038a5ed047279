package main

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

// uiProxy serves a cluster's web UI to a browser on this machine. Browsers do not trust the cluster's root CA, so
// the proxy verifies the control node's certificate itself. It also adds the user's token to each request, so the
// browser never sees the token.
//
// The browser authenticates with a cookie, which it obtains by opening a URL that contains a secret. This prevents
// other local users and other websites from reaching the cluster through the proxy.
type uiProxy struct {
	listener     net.Listener
	secret       string
	token        func() (string, error)
	releaseToken func()
	forward      *httputil.ReverseProxy

	mu sync.Mutex // guards calls to token, which may renew the session
}

const proxyCookie = "runink-ui"

func newUIProxy(cc *clientContext, l net.Listener) (*uiProxy, error) {
	addrs, err := addressesOf(cc.cmd, cc.Context)
	if err != nil {
		return nil, err
	}
	if addrs, err = withLearned(cc.controlNodeStore(), addrs); err != nil {
		return nil, err
	}
	opts, err := cc.tlsOptions()
	if err != nil {
		return nil, err
	}
	opts.NextProtos = []string{"http/1.1"}
	p := &uiProxy{listener: l, secret: rand.Text()}
	if p.token, p.releaseToken, err = cc.uiToken(); err != nil {
		return nil, err
	}
	p.forward = &httputil.ReverseProxy{
		Rewrite:        p.rewrite,
		ModifyResponse: func(r *http.Response) error { r.Header.Del("Set-Cookie"); return nil },
		Transport: &http.Transport{
			TLSClientConfig: pki.ClientTLS(opts), TLSHandshakeTimeout: 10 * time.Second, MaxIdleConnsPerHost: 8,
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) { return dialFirst(ctx, network, addrs) },
		},
		ErrorLog: log.New(cc.cmd.ErrOrStderr(), "", 0),
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if r.Context().Err() == nil {
				http.Error(w, "No control node is responding: "+sanitize(err.Error())+"\nTry again in a moment.", http.StatusBadGateway)
			}
		},
	}
	return p, nil
}

// dialFirst connects to the first control node that accepts a connection.
func dialFirst(ctx context.Context, network string, addrs []string) (net.Conn, error) {
	var dialErr error
	for _, a := range addrs {
		c, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, network, a)
		if err == nil {
			return c, nil
		}
		dialErr = errors.Join(dialErr, err)
	}
	if dialErr == nil {
		dialErr = errs.E(errs.Invalid, "ui", "no control node address is configured for this cluster")
	}
	return nil, dialErr
}

// address returns the initial URL for the browser, including the secret.
func (p *uiProxy) address() string {
	return fmt.Sprintf("http://%s/?open=%s", p.listener.Addr(), p.secret)
}

// serve serves requests until ctx is done.
func (p *uiProxy) serve(ctx context.Context) error {
	defer p.releaseToken()
	s := &http.Server{Handler: p, ReadHeaderTimeout: 10 * time.Second}
	stop := context.AfterFunc(ctx, func() { s.Close() }) // not Shutdown: requests for live pages never finish
	defer stop()
	if err := s.Serve(p.listener); !errors.Is(err, http.ErrServerClosed) {
		return errs.E(errs.Unavailable, "ui", "%w", err)
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (p *uiProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, err := r.Cookie(proxyCookie)
	authenticated := err == nil && constantTimeEqual(c.Value, p.secret)
	switch {
	case r.Host != p.listener.Addr().String(): // another site's host name resolves to this address (DNS rebinding)
		http.Error(w, "This is not the address that runink ui printed.", http.StatusMisdirectedRequest)
	case r.URL.Path == "/" && constantTimeEqual(r.URL.Query().Get("open"), p.secret):
		http.SetCookie(w, &http.Cookie{Name: proxyCookie, Value: p.secret, Path: "/", HttpOnly: true, SameSite: http.SameSiteStrictMode})
		// Use a meta refresh instead of an HTTP redirect. If another program opened this URL, the browser would
		// treat a redirect as cross-site and would not send the SameSite cookie.
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Referrer-Policy", "no-referrer")
		fmt.Fprint(w, `<!doctype html><title>Runink</title><meta http-equiv="refresh" content="0;url=/ui/"><a href="/ui/">Open the web UI</a>`)
	case !authenticated:
		http.Error(w, "Open the full address that runink printed.", http.StatusForbidden)
	case r.URL.Path == "/":
		http.Redirect(w, r, "/ui/", http.StatusSeeOther)
	case !strings.HasPrefix(r.URL.Path, "/ui/"):
		http.NotFound(w, r)
	case r.URL.Path == "/ui/logout":
		http.Error(w, "Press Ctrl-C in the terminal to end this session.", http.StatusOK)
	default:
		p.forward.ServeHTTP(w, r)
	}
}

func constantTimeEqual(a, b string) bool {
	return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}

func (p *uiProxy) rewrite(r *httputil.ProxyRequest) {
	r.Out.URL.Scheme, r.Out.URL.Host = "https", "control-node"
	r.Out.Host = r.In.Host // the web UI compares it with the origin of form submissions
	r.Out.Header.Del("Cookie")
	p.mu.Lock()
	defer p.mu.Unlock()
	token, err := p.token()
	if err == nil { // without a token, the web UI prompts for a login
		r.Out.Header.Set("Cookie", "__Host-runink="+token)
	}
}
