package compile

import (
	"fmt"
	"strings"
	"testing"
)

func TestOrderingDatabaseTextOfAContractWarns(t *testing.T) {
	installYardAs(t, "runink-connect-postgres")
	dir := writePipelineDir(t, map[string]string{"contracts/price.go": "package contracts\n\ntype PriceAsText struct {\n\tN int64\n\tPrice string\n}\n"})
	const database, text = "postgres://127.0.0.1/shop", `@source(%q, name="prices", on_error=fail) @contract("contracts.PriceAsText")

@step("sql", on_error=fail)
  """
  %s
  """

@sink("file://out.csv", on_error=fail)
`
	for _, tt := range []struct {
		uri, query string
		warns      bool
	}{
		{database, "SELECT n FROM prices ORDER BY price", true},
		{database, "SELECT n FROM prices WHERE price > '9'", true},
		{database, "SELECT max(price) AS m FROM prices", true},
		{database, "SELECT price FROM prices WHERE price <> '' ORDER BY n, price::text", false},
		{"file://prices.csv", "SELECT n FROM prices ORDER BY price", false},
	} {
		r, err := Source(t.Context(), dir, "x.dsl", fmt.Appendf(nil, text, tt.uri, tt.query))
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Diags.Render(); r.Diags.HasErrors() || strings.Contains(got, "ordered as text") != tt.warns {
			t.Errorf("%s on %s: got %q; want a warning: %t", tt.query, tt.uri, got, tt.warns)
		}
	}
}

func TestListInSinkKey(t *testing.T) {
	for value, want := range map[string]string{"[id,day]": `["id", "day"]`, `[ "order id" ]`: `["order id"]`, "id,day": `"id,day"`, "[": `"["`} {
		q := Query{Sink: "postgres://h/d", SinkKeys: map[string]string{"key": value}}
		if got := q.sink("out"); !strings.Contains(got, "key="+want+",") {
			t.Errorf("key=%s: got %s, want key=%s", value, got, want)
		}
	}
}
