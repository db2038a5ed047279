package kafka

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// session is a Kafka client for one endpoint.
type session struct {
	*kgo.Client
	cancel context.CancelCauseFunc
}

// open returns a client and the context for its requests. The caller must close the client.
//
// The client library retries failed connections forever. To end those retries, the context is cancelled if a
// connection is permanently refused or a broker's certificate is not trusted. The context's cause is then the
// connection error.
func open(ctx context.Context, p *parsedEndpoint, auth string, extraOptions ...kgo.Opt) (*session, context.Context, error) {
	secret, err := p.parseCredentials(auth)
	if err != nil {
		return nil, nil, err
	}
	mechanism, err := p.saslMechanism(secret)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := p.dial(ctx, network, address, secret)
		if isPermanent(err) {
			cancel(err)
		}
		return c, err
	}
	options := []kgo.Opt{kgo.SeedBrokers(p.brokers...), kgo.ClientID("runink"), kgo.Dialer(dial)}
	if p.maxVersions != nil {
		options = append(options, kgo.MaxVersions(p.maxVersions))
	}
	if mechanism != nil {
		options = append(options, kgo.SASL(mechanism))
	}
	c, err := kgo.NewClient(append(options, extraOptions...)...)
	if err != nil {
		cancel(err)
		return nil, nil, fmt.Errorf("create Kafka client: %w", err)
	}
	return &session{Client: c, cancel: cancel}, ctx, nil
}

// Close closes the connections.
func (s *session) Close() {
	s.Client.Close()
	s.cancel(nil)
}

// saslMechanism returns the SASL mechanism for a secret's credentials, or nil if the secret has no Kafka
// credentials.
func (p *parsedEndpoint) saslMechanism(c credentials) (sasl.Mechanism, error) {
	if c.Kafka == "" {
		if p.sasl != "" {
			return nil, connector.InvalidField(optionSASL, `store USER:PASSWORD in a secret, and reference it with @secret("PATH", as="auth")`, "no credentials for Kafka")
		}
		return nil, nil
	}
	user, password, ok := strings.Cut(c.Kafka, ":")
	if !ok || user == "" || password == "" {
		return nil, errInvalidSecret()
	}
	switch p.sasl {
	case saslPlain:
		return plain.Auth{User: user, Pass: password}.AsMechanism(), nil
	case saslScram256:
		return scram.Auth{User: user, Pass: password}.AsSha256Mechanism(), nil
	}
	return scram.Auth{User: user, Pass: password}.AsSha512Mechanism(), nil
}

// dialTimeout limits the time to establish a connection.
const dialTimeout = 10 * time.Second

// dial connects to a broker that is listed in the URI or advertised by another broker.
func (p *parsedEndpoint) dial(ctx context.Context, network, address string, secret credentials) (net.Conn, error) {
	dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, err := connector.Dial(dialCtx, network, address)
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent && !slices.Contains(p.brokers, address) {
		return nil, &connector.Error{
			Err: fmt.Errorf("the cluster has a broker that is not listed in the URI: %w", err), Permanent: true, Field: "uri",
			Hint: `list all brokers in the URI, or add an option such as brokers="*.example.org:9092", and allow the herd to connect to them`,
		}
	}
	if err != nil || !p.usesTLS(address, secret) {
		return c, err
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	cfg := secret.tls.Clone()
	cfg.ServerName = host
	secure := tls.Client(c, cfg)
	if err := secure.HandshakeContext(dialCtx); err != nil {
		_ = c.Close() // the handshake error is more useful
		if trust.Hint(err) != "" {
			return nil, err
		}
		_, isOtherProtocol := errors.AsType[tls.RecordHeaderError](err)
		return nil, &connector.Error{
			Err: fmt.Errorf("TLS handshake with %s: %w", address, err), Permanent: isOtherProtocol || answersWithoutTLS(ctx, network, address),
			Hint: "use the broker's TLS port, " + trust.OptOut("tls=false"),
		}
	}
	return secure, nil
}

// answersWithoutTLS asks a broker for its versions, which needs no credentials. A broker without TLS closes or ignores a
// handshake, but so does one that is restarting.
func answersWithoutTLS(ctx context.Context, network, address string) bool {
	const correlationID = 7
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, err := connector.Dial(ctx, network, address)
	if err != nil {
		return false
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kmsg.NewPtrApiVersionsRequest(), correlationID)); err != nil {
		return false
	}
	var header struct{ Size, CorrelationID int32 }
	return binary.Read(c, binary.BigEndian, &header) == nil && header.CorrelationID == correlationID
}

// isPermanent reports whether a connection error will persist until a user intervenes.
func isPermanent(err error) bool {
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return e.Permanent
	}
	return trust.Hint(err) != ""
}
