package sqldb

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Explain prefixes err with the operation that failed, and adds a hint for network and TLS errors. Error responses
// from the server are database-specific, so the connector's serverError function converts them. serverError must
// return nil for any other error. unverified is the option that accepts any certificate.
func Explain(err error, operation, unverified string, serverError func(error) *connector.Error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, e.Err), Hint: e.Hint, Field: e.Field, Permanent: e.Permanent}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, e), Hint: "check that the server is running and that its host name and port are correct"}
	}
	if hint := trust.Hint(err); hint != "" {
		if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
			hint += ", " + trust.OptOut(unverified)
		}
		return &connector.Error{Err: fmt.Errorf("%s: %w", operation, err), Hint: hint, Permanent: true}
	}
	if e := serverError(err); e != nil {
		e.Err = fmt.Errorf("%s: %w", operation, e.Err)
		return e
	}
	return fmt.Errorf("%s: %w", operation, err)
}
