package kafka

import (
	"errors"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

func TestErrorsInAClusterQuoteNoValues(t *testing.T) {
	for egress, want := range map[string]string{"": "row 2: no value ann@", "3": "row 2, column mail: does not fit the schema"} {
		t.Setenv(connector.EgressEnv, egress)
		got := rowError(connector.Refused{Row: 2, Column: "mail", Reason: reasonSchema}, errors.New("no value ann@")).Error()
		if !strings.HasPrefix(got, want) || egress != "" && strings.Contains(got, "ann@") {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
