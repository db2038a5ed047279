package sqldb

import (
	"errors"
	"fmt"
	"net"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Explain says what the connector was doing, and what the user can do about an error. Errors that a server answers with
// are the connector's to explain: answered returns nil for others.
func Explain(err error, doing string, answered func(error) *connector.Error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*connector.Error](err); ok {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, e.Err), Hint: e.Hint, Field: e.Field, Permanent: e.Permanent}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, e), Hint: "see whether the server runs, and whether its name and port are right"}
	}
	if hint := trust.Hint(err); hint != "" {
		return &connector.Error{Err: fmt.Errorf("%s: %w", doing, err), Hint: hint, Permanent: true}
	}
	if e := answered(err); e != nil {
		e.Err = fmt.Errorf("%s: %w", doing, e.Err)
		return e
	}
	return fmt.Errorf("%s: %w", doing, err)
}
