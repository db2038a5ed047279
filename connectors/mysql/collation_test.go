package mysql

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/tools/connectortest"
)

func testCollations(t *testing.T, s *testDB) {
	s = s.fresh(t, "CREATE TABLE t (id int PRIMARY KEY, s varchar(9), e enum('a'), exact text COLLATE "+s.either("utf8mb4_nopad_bin, u uuid)", "utf8mb4_0900_bin, u binary(16))"))
	connectortest.InstallConnector(t, "mysql")
	t.Setenv("MYSQL_PWD", s.server.Password)
	query := func(text string) string { return "@step(\"sql\", name=q)\n\"\"\"\n" + text + "\n\"\"\"" }
	const follow, groups = ", follow=true", `@step("aggregate", key=[s], n="count()")`
	for _, tt := range []struct{ options, step, want string }{
		{follow, groups, "error"},
		{follow, `@step("filter", where="s in ['a', 'b']")`, "error"},
		{follow, `@step("filter", where="e == 'A'")`, "error"},
		{follow, query("SELECT a.id FROM t a JOIN t b ON a.exact = b.s"), "error"},
		{follow, query("SELECT a.id FROM t a LEFT JOIN t b ON a.id = b.id AND a.exact < b.s"), "error"},
		{follow, query("SELECT DISTINCT substr(s, 1, 2) FROM t"), "error"},
		{follow, query("SELECT count(DISTINCT s) FROM t"), "error"},
		{follow, query("SELECT count(*) FILTER (WHERE s LIKE 'a%') FROM t"), "error"},
		{follow, query("SELECT string_agg(exact, ',' ORDER BY s DESC) FROM t"), "error"},
		{follow, query("SELECT rank() OVER (PARTITION BY s ORDER BY id) FROM t"), "error"},
		{follow, query("SELECT id FROM t WHERE strpos(s, 'a') > 0"), "error"},
		{follow, query("SELECT exact, e, u, count(s), max(char_length(s)) FROM t WHERE s IS NOT NULL GROUP BY exact, e, u"), ""},
		{follow, query("SELECT a.s || b.s AS two FROM t a JOIN t b ON a.id = b.id"), ""},
		{follow + ", collation=binary", groups, ""},
		{"", query("SELECT max(s) FROM t"), "error"},
		{"", groups, "warning"},
	} {
		dsl := fmt.Sprintf("@source(\"mysql://%s@%s/shop\", table=t, name=t%s)\n\n%s\n\n@sink(\"file://out.jsonl\")\n\n@dlq(\"file://rejected.jsonl\")", s.server.User, s.server.Address, tt.options, tt.step)
		got := connectortest.Compile(t, t.TempDir(), dsl, "").Diags.Render()
		if tt.want == "" && got != "" || tt.want != "" && (!strings.Contains(got, tt.want+"[") || !strings.Contains(got, "collation=binary")) {
			t.Errorf("%s %s: want %q, got\n%s", tt.options, tt.step, tt.want, got)
		}
	}
}
