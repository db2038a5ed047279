package postgres

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

func TestErrorsInAClusterQuoteNoValues(t *testing.T) {
	for _, egress := range []string{"", "3"} {
		t.Setenv(connector.EgressEnv, egress)
		for _, code := range []string{"22P02", outOfRange, notNullViolation, uniqueViolation, foreignKeyViolation, "23514", "44000", "P0001"} {
			cause := &pgconn.PgError{Code: code, Message: "ann@", Detail: "ann@", Where: `COPY t, line 2, column mail: "ann@"`}
			for _, err := range []error{explain(cause, "read"), errNothingWritten(cause), errNothingWritten(withRowNumber(cause, 1))} {
				if text := err.Error(); strings.Contains(text, "ann@") != (egress == "") || !strings.Contains(text, code) {
					t.Errorf("with egress %q: %s", egress, text)
				}
			}
		}
	}
}
