package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

// skippingPublication returns a publication that skips rejected rows, and the list in which it records them. Each
// line has the form PART/ROW COLUMN: REASON.
func skippingPublication(t *testing.T, id string, parts ...string) (connector.Publication, *[]string) {
	t.Helper()
	p, lines := publication(t, id, parts...), new([]string)
	p.Refuse = func(r connector.Refused) error {
		*lines = append(*lines, fmt.Sprintf("%d/%d %s: %s", r.Part, r.Row, r.Column, r.Reason))
		if r.Message == "" {
			t.Errorf("%+v has no message", r)
		}
		return nil
	}
	return p, lines
}

func (s *schema) wantSkipped(t *testing.T, e connector.Endpoint, id string, want string, parts ...string) {
	t.Helper()
	for range 2 { // the retry finds the first attempt in the ledger
		p, got := skippingPublication(t, id, parts...)
		if err := s.Publish(t.Context(), e, p); err != nil {
			t.Fatal(err)
		}
		if text := strings.Join(*got, "\n"); text != want {
			t.Errorf("rejected rows:\n%s\nwant\n%s", text, want)
		}
	}
}

// Every row that the table rejects is skipped with a reason, and all other rows are written.
func testRejectedRows(t *testing.T, s *schema) {
	columns := []connector.Column{{Name: "id"}, {Name: "amount"}, {Name: "short"}, {Name: "other"}, {Name: "l"}}
	s.exec(t, `CREATE TABLE sieve.others (id int PRIMARY KEY); INSERT INTO sieve.others VALUES (1);
		CREATE FUNCTION sieve.odd() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			IF NEW.id = 13 THEN RAISE EXCEPTION 'we do not like %', NEW.id; END IF; RETURN NEW; END $$`)
	first := "id,amount,short,other,l\n1,1,\"a\nb\",1,\n2,1000,,,\n3,1,,9,\n4,1,long,,\n"
	second := "id,amount,short,other,l\n1,2,,,\nx,1,,,\n5,-1,,,\n6,,,,\n7,1,,,\n13,1,,,\n8,1,,,\n"
	want := `0/2 amount: out of range for numeric(5,2)
0/3 : references a row that does not exist, violating constraint t_other_fkey
0/4 short: too long for character varying(3)
1/1 : duplicates an existing key, violating constraint t_pkey
1/2 id: invalid value for integer
1/3 : violates constraint t_amount_check
1/4 amount: is missing
1/6 : rejected by a trigger`
	for _, mode := range []string{"append", "replace", "upsert"} {
		for name, numColumns := range map[string]int{"": 4, ", with lists": 5} {
			t.Run(mode+name, func(t *testing.T) {
				s.exec(t, `DROP TABLE IF EXISTS sieve.t; CREATE TABLE sieve.t (id int PRIMARY KEY, amount numeric(5,2) NOT NULL CHECK (amount > 0),
					short varchar(3), other int REFERENCES sieve.others DEFERRABLE INITIALLY DEFERRED, l int[]);
					CREATE TRIGGER odd BEFORE INSERT ON sieve.t FOR EACH ROW EXECUTE FUNCTION sieve.odd()`)
				e, want := s.sink(columns[:numColumns], "mode", mode), want
				if mode == "upsert" { // a duplicate key is not an error in an upsert
					e.Options["key"] = "id"
					want = strings.Replace(want, "1/1 : duplicates an existing key, violating constraint t_pkey\n", "", 1)
				}
				parts := []string{first, second}
				if numColumns == 4 {
					for i := range parts {
						parts[i] = strings.ReplaceAll(strings.ReplaceAll(parts[i], ",\n", "\n"), ",l\n", "\n")
					}
				}
				s.wantSkipped(t, e, mode+name, want, parts...)
				if got := s.rows(t, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM sieve.t"); got != "1 7 8\n" {
					t.Errorf("table IDs = %q, want 1 7 8", got)
				}
			})
		}
	}
}

// A row can reference a later row, even one in another part.
func testForwardReferences(t *testing.T, s *schema) {
	s.exec(t, `CREATE TABLE sieve_order.t (id int PRIMARY KEY, boss int REFERENCES sieve_order.t)`)
	s.wantSkipped(t, s.sink([]connector.Column{{Name: "id"}, {Name: "boss"}}), "1",
		"0/2 : references a row that does not exist, violating constraint t_boss_fkey\n1/2 id: invalid value for integer",
		"id,boss\n1,4\n2,9\n3,1\n", "id,boss\n4,5\nx,1\n5,\n")
	if got := s.rows(t, "SELECT string_agg(id::text, ' ' ORDER BY id) FROM sieve_order.t"); got != "1 3 4 5\n" {
		t.Errorf("table IDs = %q, want 1 3 4 5", got)
	}
}

// The load gives up if a table rejects every row, and succeeds once the table has been altered.
func testTooManyRejectedRows(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE sieve_many.t (x varchar(3))")
	e := s.sink([]connector.Column{{Name: "x"}})
	p, lines := skippingPublication(t, "1", "x\n"+strings.Repeat("long\n", maxRefused+1))
	wantPermanent(t, s.Publish(t.Context(), e, p), fmt.Sprintf("more than %d rows", maxRefused))
	s.exec(t, "ALTER TABLE sieve_many.t ALTER x TYPE text")
	if err := s.Publish(t.Context(), e, p); err != nil || len(*lines) > 0 {
		t.Errorf("Publish() = %v with %d rejected rows, want nil and 0", err, len(*lines))
	}
	if got := s.rows(t, "SELECT count(*) FROM sieve_many.t"); got != fmt.Sprintln(maxRefused+1) {
		t.Errorf("row count = %s, want maxRefused+1", got)
	}
}

// No matter how often publishers are killed, the last publisher reports every skipped row, and the accepted rows are
// written exactly once.
func testRejectedRowsKilled(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE sieve_killed.t (run int, n int CHECK (n % 100 > 0))")
	const rows = 5_000
	refused := map[int64]bool{}
	newPublication := func(i int) connector.Publication {
		var text strings.Builder
		text.WriteString("run,n\n")
		for n := range rows {
			fmt.Fprintf(&text, "%d,%d\n", i, n)
		}
		p := publication(t, fmt.Sprint("run-", i), text.String())
		clear(refused)
		p.Refuse = func(r connector.Refused) error { refused[r.Row] = true; return nil }
		return p
	}
	connectortest.Killed(t, s.sink([]connector.Column{{Name: "run"}, {Name: "n"}}), 20, newPublication, func(i int, done bool) {
		if got := s.rows(t, fmt.Sprintf("SELECT count(*) FROM sieve_killed.t WHERE run = %d", i)); got != "4950\n" && (done || got != "0\n") {
			t.Fatalf("publication %d (done=%t): row count = %s, want 4950, or 0 if not done", i, done, got)
		}
		if done && (len(refused) != rows/100 || !refused[1] || !refused[4901]) {
			t.Fatalf("publication %d: got %d rejected rows (%v), want every 100th row", i, len(refused), refused)
		}
	})
}
