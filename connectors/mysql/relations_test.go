package mysql

import (
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest/viewtest"
)

func testRelations(t *testing.T, s *testDB) {
	s.exec(t, "CREATE DATABASE crm CHARACTER SET utf8mb4")
	db := viewtest.Server{Relational: s.database, Endpoint: s.endpoint(), Schema: "crm", Exec: func(statement string) { s.exec(t, statement) }}
	db.Values = func(query string) string {
		values, err := s.admin.queryStrings(t.Context(), query)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(values, " ")
	}
	db.Run(t, "~SELECT x.b AS a, o.b FROM $O o STRAIGHT_JOIN $T x")

	// The user cannot see the table, and cannot see the definition of one of the views.
	s.exec(t, "CREATE VIEW contacts AS SELECT a, b AS `E Mail` FROM crm.people", "CREATE USER analyst IDENTIFIED BY 'secret'",
		"GRANT SELECT, SHOW VIEW ON contacts TO analyst", "GRANT SELECT ON crm.v0 TO analyst")
	db.Endpoint.Auth = "analyst:secret"
	if got := db.Marked(t, "people", "query", "SELECT c.* FROM crm.v0, contacts c"); got != "E Mail" {
		t.Errorf("got marks on %q, want one on E Mail", got)
	}
}
