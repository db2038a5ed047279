package nats

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// responseTimeout is how long to wait for the server to respond.
const responseTimeout = 30 * time.Second

// open returns a connection and its JetStream context. The caller must close the connection.
func open(ctx context.Context, p *parsedEndpoint, auth string, extraOptions ...jetstream.JetStreamOpt) (*nats.Conn, jetstream.JetStream, error) {
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, nil, err
	}
	login, err := authOption(secret.Credentials)
	if err != nil {
		return nil, nil, err
	}
	d := &dialer{ctx: ctx}
	options := []nats.Option{
		nats.Name("runink"), nats.SetCustomDialer(d), nats.MaxReconnects(30), login,
		nats.SkipHostLookup(),          // in a cluster, the node resolves host names
		nats.IgnoreDiscoveredServers(), // the node allows connections only to the servers in the plan
	}
	protectsCredentials := secret.Credentials != "" && !p.plaintext && slices.ContainsFunc(p.servers, trust.NeedsTLS)
	if p.tls || protectsCredentials || secret.Certificates() {
		options = append(options, nats.Secure(secret.TLS))
	}
	c, err := connect(ctx, p, d, options)
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(c, append(extraOptions, jetstream.WithDefaultTimeout(responseTimeout))...)
	if err != nil {
		c.Close()
		return nil, nil, explain(err, "connect to %s", strings.Join(p.servers, ", "))
	}
	return c, js, nil
}

// connect opens a connection. The client library does not retry, so connect retries for about 12 seconds to give a
// server time to restart.
func connect(ctx context.Context, p *parsedEndpoint, d *dialer, options []nats.Option) (*nats.Conn, error) {
	const maxRetries = 7
	backoff := retry.Exponential(100*time.Millisecond, time.Minute)
	for {
		c, err := nats.Connect("nats://"+strings.Join(p.servers, ",nats://"), options...)
		if err == nil {
			return c, nil
		}
		err = explain(d.cause(err), "connect to %s", strings.Join(p.servers, ", "))
		if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent || backoff.Retries() == maxRetries {
			return nil, err
		}
		if err := backoff.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// authOption returns the client option for a secret, which is USER:PASSWORD, the content of a credentials file
// written by nsc, or a token.
func authOption(auth string) (nats.Option, error) {
	user, password, ok := strings.Cut(auth, ":")
	switch {
	case auth == "":
		return func(*nats.Options) error { return nil }, nil
	case strings.Contains(auth, "BEGIN NATS USER JWT"):
		return nats.UserCredentialBytes([]byte(auth)), nil
	case strings.ContainsAny(auth, "\r\n"):
		return nil, connector.Invalid("set the secret to USER:PASSWORD, a token, or the content of a .creds file", "the secret for NATS has an invalid format")
	case ok:
		return nats.UserInfo(user, password), nil
	}
	return nats.Token(auth), nil
}

// dialer opens a client's connections and records the last dial error, because the client's own error omits the
// cause.
type dialer struct {
	ctx context.Context

	mu  sync.Mutex
	err error
}

// Dial implements nats.CustomDialer.
func (d *dialer) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(d.ctx, responseTimeout)
	defer cancel()
	c, err := connector.Dial(ctx, network, address)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
	return c, err
}

// cause returns the underlying reason for a failed connection.
func (d *dialer) cause(err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err != nil && (errors.Is(err, nats.ErrNoServers) || errors.Is(err, d.err)) {
		return d.err
	}
	return err
}
