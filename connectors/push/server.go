package push

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"golang.org/x/net/netutil"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Limits that keep slow or idle clients from holding the server's resources.
const (
	maxConnections  = 1024
	maxHeaderBytes  = 16 << 10
	headerTimeout   = 10 * time.Second
	readTimeout     = time.Minute
	shutdownTimeout = time.Second
)

// server is the HTTP handler of a local run.
type server struct {
	*inbox
	token string // empty if client certificates alone authenticate
}

// serveHTTP receives requests on the address in listen= until ctx is done.
func serveHTTP(ctx context.Context, in *inbox, auth string) error {
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return err
	}
	config, err := in.tlsConfig(secret)
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", in.listen)
	if err != nil {
		return connector.InvalidField("listen", "use a free port on an address of this machine", "%w", err)
	}
	listener = netutil.LimitListener(listener, maxConnections)
	scheme := "http"
	if config != nil {
		scheme, listener = "https", tls.NewListener(listener, config)
	}
	fmt.Fprintf(os.Stderr, "receiving rows at %s://%s/%s\n", scheme, listener.Addr(), in.name)
	s := &http.Server{
		Handler: &server{in, strings.TrimPrefix(secret.Credentials, "Bearer ")}, MaxHeaderBytes: maxHeaderBytes,
		ReadHeaderTimeout: headerTimeout, ReadTimeout: readTimeout, WriteTimeout: readTimeout + 2*commitTimeout,
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(listener) }()
	select {
	case err := <-served:
		return errors.Join(err, s.Close())
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	return errors.Join(s.Shutdown(ctx), s.Close(), <-served)
}

// tlsConfig checks that a local run can listen safely. It returns nil for plain HTTP.
func (p *parsedEndpoint) tlsConfig(secret trust.Secret) (*tls.Config, error) {
	const certificateHint = `add the server's "certificate" and "key" to the secret`
	host, _, err := net.SplitHostPort(p.listen)
	clientCAs := secret.TLS.RootCAs
	switch {
	case err != nil:
		return nil, connector.InvalidField("listen", listenHint, "a local run needs an address to receive rows on")
	case secret.Credentials == "" && clientCAs == nil:
		return nil, connector.Invalid(`store a token in a secret, and reference it with @secret("PATH", as="auth")`, "a local run needs a token or a CA to authenticate clients")
	case secret.Certificates() && p.tls == "false":
		return nil, trust.Unused("remove tls=false")
	case len(secret.TLS.Certificates) > 0:
		config := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: secret.TLS.Certificates, ClientCAs: clientCAs}
		if clientCAs != nil {
			config.ClientAuth = tls.RequireAndVerifyClientCert
		}
		return config, nil
	case clientCAs != nil || p.tls == "true":
		return nil, connector.Invalid(certificateHint, "TLS needs a server certificate")
	case p.tls == "" && host != "localhost" && !net.ParseIP(host).IsLoopback():
		return nil, connector.InvalidField("listen", certificateHint+", or set tls=false if a proxy terminates TLS", "clients would send the token to %s in clear text", p.listen)
	}
	return nil, nil
}

// ServeHTTP implements http.Handler.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	status, response := s.handle(w, r)
	switch status {
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", `Bearer realm="runink"`)
	case http.StatusMethodNotAllowed:
		w.Header().Set("Allow", http.MethodPost)
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", "1")
	}
	if status != http.StatusOK {
		w.Header().Set("Connection", "close") // the body may be unread
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	// A write error means that the client has disconnected, so it cannot be reported.
	_ = json.NewEncoder(w).Encode(response)
}

func (s *server) handle(w http.ResponseWriter, r *http.Request) (status int, response any) {
	if status, err := s.checkHeaders(r); err != nil {
		return status, failureOf(err)
	}
	if err := s.admit(); err != nil {
		return http.StatusTooManyRequests, failureOf(err)
	}
	defer s.release()
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, s.maxBody))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return http.StatusRequestEntityTooLarge, failureOf(s.errTooLarge())
	} else if err != nil {
		return http.StatusBadRequest, failureOf(errs.E(errs.Invalid, "read the body", "%w", err))
	}
	parsed, err := s.parse(r.Header.Get("Idempotency-Key"), body)
	if err != nil {
		return http.StatusBadRequest, failureOf(err)
	}
	receipt, err := s.submit(r.Context(), parsed)
	switch {
	case errors.Is(err, errs.Conflict):
		return http.StatusConflict, failureOf(err)
	case err != nil:
		return http.StatusServiceUnavailable, failureOf(err)
	}
	return http.StatusOK, receipt
}

// checkHeaders rejects a request before its body is read.
func (s *server) checkHeaders(r *http.Request) (status int, err error) {
	switch encoding := r.Header.Get("Content-Encoding"); {
	case !s.authenticated(r):
		return http.StatusUnauthorized, errs.E(errs.Unauthenticated, "", "the token is missing or wrong").WithHint("send the header Authorization: Bearer TOKEN")
	case r.URL.Path != "/"+s.name:
		return http.StatusNotFound, errs.E(errs.NotFound, "", "unknown path").WithHint("send rows to /%s", s.name)
	case r.Method != http.MethodPost:
		return http.StatusMethodNotAllowed, errs.E(errs.Invalid, "", "method %s is not supported", r.Method).WithHint("use POST")
	case http.NewCrossOriginProtection().Check(r) != nil: // a browser presents its client certificate on behalf of any site
		return http.StatusForbidden, errs.E(errs.Denied, "", "cross-origin requests are not allowed")
	case encoding != "" && encoding != "identity":
		return http.StatusUnsupportedMediaType, errs.E(errs.Invalid, "", "the encoding %q is not supported", encoding).WithHint("send the rows uncompressed")
	case r.ContentLength > s.maxBody:
		return http.StatusRequestEntityTooLarge, s.errTooLarge()
	}
	return http.StatusOK, nil
}

func (s *server) authenticated(r *http.Request) bool {
	if s.token == "" {
		return r.TLS != nil && len(r.TLS.VerifiedChains) > 0
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	got, want := sha256.Sum256([]byte(token)), sha256.Sum256([]byte(s.token)) // digests hide the token's length
	return strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(got[:], want[:]) == 1
}
