package main

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// patience is how long a server may not answer.
const patience = 30 * time.Second

// open returns a connection, which the caller closes, and what it reaches JetStream by.
func open(ctx context.Context, p *place, auth string, more ...jetstream.JetStreamOpt) (*nats.Conn, jetstream.JetStream, error) {
	secret, err := trust.ParseSecret(auth)
	if err != nil {
		return nil, nil, err
	}
	login, err := loginOf(secret.Credentials)
	if err != nil {
		return nil, nil, err
	}
	d := &dialer{ctx: ctx}
	options := []nats.Option{
		nats.Name("runink"), nats.SetCustomDialer(d), nats.MaxReconnects(30), login,
		nats.SkipHostLookup(),          // in a cluster the node resolves names
		nats.IgnoreDiscoveredServers(), // it connects to no others than the plan's
	}
	if p.tls || secret.Certificates() {
		options = append(options, nats.Secure(secret.TLS))
	}
	c, err := connect(ctx, p, d, options)
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(c, append(more, jetstream.WithDefaultTimeout(patience))...)
	if err != nil {
		c.Close()
		return nil, nil, explain(err, "connect to %s", strings.Join(p.servers, ", "))
	}
	return c, js, nil
}

// connect returns a connection. A server that restarts has about 12 seconds: the client itself gives up at once.
func connect(ctx context.Context, p *place, d *dialer, options []nats.Option) (*nats.Conn, error) {
	const first, last = 100 * time.Millisecond, 6400 * time.Millisecond
	for pause := first; ; pause *= 2 {
		c, err := nats.Connect("nats://"+strings.Join(p.servers, ",nats://"), options...)
		if err == nil {
			return c, nil
		}
		err = explain(d.cause(err), "connect to %s", strings.Join(p.servers, ", "))
		if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent || pause > last {
			return nil, err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// loginOf returns how a secret is used: USER:PASSWORD, a file of credentials as nsc writes them, or a token.
func loginOf(auth string) (nats.Option, error) {
	user, password, ok := strings.Cut(auth, ":")
	switch {
	case auth == "":
		return func(*nats.Options) error { return nil }, nil
	case strings.Contains(auth, "BEGIN NATS USER JWT"):
		return nats.UserCredentialBytes([]byte(auth)), nil
	case strings.ContainsAny(auth, "\r\n"):
		return nil, connector.Invalid("write USER:PASSWORD, a token or the content of a .creds file into it", "the secret for NATS has another form")
	case ok:
		return nats.UserInfo(user, password), nil
	}
	return nats.Token(auth), nil
}

// dialer makes the connections of a client, and keeps why the last one was not made: the client's own error
// does not tell.
type dialer struct {
	ctx context.Context

	mu  sync.Mutex
	err error
}

// Dial implements nats.CustomDialer.
func (d *dialer) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(d.ctx, patience)
	defer cancel()
	c, err := connector.Dial(ctx, network, address)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
	return c, err
}

// cause returns why there is no connection.
func (d *dialer) cause(err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err != nil && (errors.Is(err, nats.ErrNoServers) || errors.Is(err, d.err)) {
		return d.err
	}
	return err
}
