package mysql

import (
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/runink/runink/sdk/connector"
)

func TestErrorsInAClusterQuoteNoValues(t *testing.T) {
	for _, egress := range []string{"", "3"} {
		t.Setenv(connector.EgressEnv, egress)
		for number, state := range map[uint16]string{1292: "22007", 1062: "23000", 1644: "45000", erWrongArgument: "HY000", erSyntax: "42000"} {
			text := serverError(&mysql.MySQLError{Number: number, SQLState: [5]byte([]byte(state)), Message: "ann@"}).Error()
			if strings.Contains(text, "ann@") != (egress == "" || number == erSyntax) {
				t.Errorf("with egress %q: %s", egress, text)
			}
		}
	}
}
