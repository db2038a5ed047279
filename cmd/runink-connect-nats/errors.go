package main

import (
	"errors"
	"fmt"
	"net"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// explain says what was done, and what the user can do about its error.
func explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	out := &connector.Error{Err: fmt.Errorf(format+": %w", append(args, err)...)}
	if e, ok := errors.AsType[*connector.Error](err); ok {
		out.Hint, out.Field, out.Permanent = e.Hint, e.Field, e.Permanent
		return out
	}
	distrust := trust.Hint(err)
	_, dial := errors.AsType[*net.OpError](err)
	switch {
	case distrust != "":
		out.Hint, out.Permanent = distrust, true
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrPermissionViolation):
		out.Hint, out.Permanent = `see whether the credentials are right; they come from @secret("PATH", as="auth")`, true
	case errors.Is(err, nats.ErrSecureConnWanted):
		out.Hint, out.Permanent = "remove tls=true, and certificates from the secret: the server has no TLS", true
	case errors.Is(err, jetstream.ErrStreamNotFound):
		out.Hint, out.Permanent = "see whether the subject is right, or create a stream that keeps it", true
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		out.Hint, out.Permanent = "have JetStream enabled for this account", true
	case tooLarge(err):
		out.Hint, out.Permanent = "have max_payload of the server and max_msg_size of the stream raised, or leave such rows out: send them to a @dlq, or write on_error=skip", true
	case dial:
		out.Hint = "see whether the server runs, and whether its name and port are right"
	}
	return out
}
