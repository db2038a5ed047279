package postgres

import (
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

// Replacing a table's rows never modifies another table, no matter how the two are linked.
func testCascade(t *testing.T, s *schema) {
	const plain = "CREATE TABLE t (id int PRIMARY KEY); "
	for name, tt := range map[string]struct {
		tables  string
		refused bool
	}{
		"cascade":      {plain + "CREATE TABLE other (id int REFERENCES t ON DELETE CASCADE)", true},
		"set null":     {plain + "CREATE TABLE other (id int REFERENCES t ON DELETE SET NULL)", true},
		"set default":  {plain + "CREATE TABLE other (id int REFERENCES t ON DELETE SET DEFAULT)", true},
		"under a view": {"CREATE TABLE base (id int PRIMARY KEY); CREATE VIEW t AS TABLE base; CREATE TABLE other (id int REFERENCES base ON DELETE CASCADE)", true},
		"in a view's condition": {`CREATE TABLE base (id int PRIMARY KEY); CREATE TABLE other (id int REFERENCES base ON DELETE CASCADE);
			CREATE VIEW t AS SELECT * FROM base WHERE id IN (TABLE other)`, true},
		"to a partition": {`CREATE TABLE t (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF t DEFAULT;
			CREATE TABLE other (id int REFERENCES part ON DELETE CASCADE)`, true},
		"to itself": {"CREATE TABLE t (id int PRIMARY KEY, above int REFERENCES t ON DELETE CASCADE); CREATE TABLE other (id int)", false},
		"deferred":  {plain + "CREATE TABLE other (id int REFERENCES t DEFERRABLE INITIALLY DEFERRED)", false},
	} {
		t.Run(name, func(t *testing.T) {
			s.exec(t, "DROP SCHEMA cascade CASCADE; CREATE SCHEMA cascade; SET search_path = cascade; "+tt.tables+"; INSERT INTO t VALUES (1); INSERT INTO other VALUES (1)")
			e := s.sink([]connector.Column{{Name: "id"}}, "mode", "replace")
			for _, err := range []error{s.Check(t.Context(), e), s.Publish(t.Context(), e, publication(t, name, "id\n1\n"))} {
				if !tt.refused && err != nil {
					t.Error(err)
				} else if tt.refused && !strings.Contains(wantPermanent(t, err, "rows of cascade.other").Hint, "upsert") {
					t.Error("the hint does not suggest upsert")
				}
			}
			if got := s.rows(t, "TABLE other"); got != "1\n" {
				t.Errorf(`content of table "other" = %q, want it unchanged`, got)
			}
		})
	}
}

func testIdentity(t *testing.T, s *schema) {
	s.exec(t, `CREATE TABLE identity.t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, code text UNIQUE, n int, twice int GENERATED ALWAYS AS (2 * n) STORED);
		INSERT INTO identity.t (code, n) VALUES ('a', 1)`)
	columns := []connector.Column{{Name: "id"}, {Name: "code"}, {Name: "n"}}
	for _, tt := range []struct{ key, rows, want string }{
		{"id", "1,a,2\n7,b,3\n", "1\ta\t2\t4\n7\tb\t3\t6\n"},
		{"code", "9,b,5\n", "1\ta\t2\t4\n7\tb\t5\t10\n"},
	} {
		if err := s.Publish(t.Context(), s.sink(columns, "mode", "upsert", "key", tt.key), publication(t, tt.key, "id,code,n\n"+tt.rows)); err != nil {
			t.Fatal(err)
		}
		if got := s.rows(t, "TABLE identity.t ORDER BY id"); got != tt.want {
			t.Errorf("with key %s: got %q, want %q", tt.key, got, tt.want)
		}
	}
	wantPermanent(t, s.Check(t.Context(), s.sink(append(columns, connector.Column{Name: "twice"}))), "column twice is a generated column")
}
