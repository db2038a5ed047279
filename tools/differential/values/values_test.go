package values

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/tools/duckdb"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

func TestDuckDBAcceptsAllValues(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	db, err := duckdb.Start(t.Context(), "../../..", t.TempDir(), 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, typ := range Types() {
		for _, v := range typ.Values {
			result, err := db.Query("SELECT typeof(x), x::VARCHAR FROM (SELECT " + v.DuckDB + " AS x)")
			if err != nil {
				t.Errorf("%s: %v", v.DuckDB, err)
			} else if got := *result.Rows[0][0]; got != typ.DuckDB {
				t.Errorf("%s has type %s", v.DuckDB, got)
			}
		}
	}
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

func TestPostgresAcceptsAllValues(t *testing.T) {
	server := servers.StartPostgres(t)
	db, err := pgconn.Connect(t.Context(), fmt.Sprintf("postgres://%s:%s@%s/postgres?sslmode=disable", server.User, server.Password, server.Address))
	if err != nil {
		t.Fatal(err)
	}
	statements := []string{PostgresSetup}
	for _, typ := range Types() {
		for _, v := range typ.Values {
			if v.Postgres != "" {
				statements = append(statements, "SELECT "+v.Postgres)
			}
		}
	}
	for _, statement := range statements {
		if err := db.Exec(t.Context(), statement).Close(); err != nil {
			t.Errorf("%s: %v", statement, err)
		}
	}
	if err := db.Close(context.Background()); err != nil {
		t.Error(err)
	}
}

func TestComparison(t *testing.T) {
	for _, test := range []struct {
		typ          string
		a, b         *string
		equal, close bool
	}{
		{"VARCHAR", nil, nil, true, true},
		{"VARCHAR", nil, new("NULL"), false, false},
		{"VARCHAR", new("1.0"), new("1.00"), false, false},
		{"DOUBLE", new("-nan"), new("nan"), true, true},
		{"DOUBLE", new("-inf"), new("inf"), false, false},
		{"DOUBLE", new("-0.0"), new("0.0"), false, true},
		{"DOUBLE", new("5e-324"), new("0.0"), false, false},
		{"DOUBLE", new("0.10000000149011612"), new("0.1"), false, false},
		{"DOUBLE[]", new("[0.30000000000000004, NULL]"), new("[0.3, NULL]"), false, true},
		{"MAP(BIGINT, DOUBLE)", new("{9007199254740993=1.0}"), new("{9007199254740992=1.0}"), false, false},
	} {
		if Equal(test.typ, test.a, test.b) != test.equal || Close(test.typ, test.a, test.b) != test.close {
			t.Errorf("%s %s and %s: want equal %t and close %t", test.typ, Describe(test.a), Describe(test.b), test.equal, test.close)
		}
	}
}
