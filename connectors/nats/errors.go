package nats

import (
	"errors"
	"fmt"
	"net"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// explain prefixes err with the operation that failed, and adds a hint.
func explain(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	out := &connector.Error{Err: fmt.Errorf(format+": %w", append(args, err)...)}
	if e, ok := errors.AsType[*connector.Error](err); ok {
		out.Hint, out.Field, out.Permanent = e.Hint, e.Field, e.Permanent
		return out
	}
	tlsHint := trust.Hint(err)
	_, isNetworkError := errors.AsType[*net.OpError](err)
	switch {
	case tlsHint != "":
		out.Hint, out.Permanent = tlsHint, true
	case errors.Is(err, nats.ErrAuthorization), errors.Is(err, nats.ErrPermissionViolation):
		out.Hint, out.Permanent = `check the credentials, which come from @secret("PATH", as="auth")`, true
	case errors.Is(err, nats.ErrSecureConnWanted):
		out.Hint, out.Permanent = "enable TLS on the server, "+trust.OptOut("tls=false")+"; the secret must then have no certificates", true
	case errors.Is(err, jetstream.ErrStreamNotFound):
		out.Hint, out.Permanent = "check the subject, or create a stream that stores it; to read a mirror, name it with stream=", true
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		out.Hint, out.Permanent = "enable JetStream for this account", true
	case isTooLarge(err):
		out.Hint, out.Permanent = "raise the server's max_payload and the stream's max_msg_size, or skip such rows: send them to a @dlq, or use on_error=skip", true
	case isNetworkError:
		out.Hint = "check that the server is running and that its host name and port are correct"
	}
	return out
}
