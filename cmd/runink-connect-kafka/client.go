package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// session is a client for one endpoint.
type session struct {
	*kgo.Client
	end context.CancelCauseFunc
}

// open returns a client, which the caller closes, and the context for its requests. The client would try again
// for ever what cannot work; so the context ends, with the cause, when a connection will never be allowed or
// trusted.
func open(ctx context.Context, p *place, auth string, more ...kgo.Opt) (*session, context.Context, error) {
	secret, err := p.credentialsOf(auth)
	if err != nil {
		return nil, nil, err
	}
	login, err := p.login(secret)
	if err != nil {
		return nil, nil, err
	}
	ctx, end := context.WithCancelCause(ctx)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := p.dial(ctx, network, address, secret.tls)
		if lasts(err) {
			end(err)
		}
		return c, err
	}
	options := []kgo.Opt{kgo.SeedBrokers(p.brokers...), kgo.ClientID("runink"), kgo.Dialer(dial)}
	if login != nil {
		options = append(options, kgo.SASL(login))
	}
	c, err := kgo.NewClient(append(options, more...)...)
	if err != nil {
		end(err)
		return nil, nil, fmt.Errorf("set the client of Kafka up: %w", err)
	}
	return &session{Client: c, end: end}, ctx, nil
}

// Close ends the connections.
func (s *session) Close() {
	s.Client.Close()
	s.end(nil)
}

// login returns how the credentials of a secret are used, nil if it has none for Kafka.
func (p *place) login(c credentials) (sasl.Mechanism, error) {
	if c.Kafka == "" {
		if p.sasl != "" {
			return nil, connector.InvalidField(optionSASL, `put USER:PASSWORD into a secret, and name it with @secret("PATH", as="auth")`, "there are no credentials for Kafka")
		}
		return nil, nil
	}
	user, password, ok := strings.Cut(c.Kafka, ":")
	if !ok || user == "" || password == "" {
		return nil, errSecret()
	}
	switch p.sasl {
	case saslPlain:
		return plain.Auth{User: user, Pass: password}.AsMechanism(), nil
	case saslScram256:
		return scram.Auth{User: user, Pass: password}.AsSha256Mechanism(), nil
	}
	return scram.Auth{User: user, Pass: password}.AsSha512Mechanism(), nil
}

// dialTime is how long a connection may take to be there.
const dialTime = 10 * time.Second

// dial connects to a server of the URI, or to one that such a server names.
func (p *place) dial(ctx context.Context, network, address string, cfg *tls.Config) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	c, err := connector.Dial(ctx, network, address)
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent && !slices.Contains(p.brokers, address) {
		return nil, &connector.Error{
			Err: fmt.Errorf("the cluster has a server that the URI does not name: %w", err), Permanent: true, Field: "uri",
			Hint: `name all servers in the URI, or the others by a key such as brokers="*.example.org:9092", and have the herd allowed to connect to them`,
		}
	}
	if err != nil || !p.tls {
		return c, err
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	cfg = cfg.Clone()
	cfg.ServerName = host
	secure := tls.Client(c, cfg)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = c.Close() // the error of the handshake tells more
		return nil, err
	}
	return secure, nil
}

// lasts reports whether a connection will fail again until somebody acts.
func lasts(err error) bool {
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return e.Permanent
	}
	_, other := errors.AsType[tls.RecordHeaderError](err)
	return other || trust.Hint(err) != ""
}
