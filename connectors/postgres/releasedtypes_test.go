package postgres

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/connectortest"
)

// Every row gets the same values, so a new row must find the stored groups and join keys.
const addTypedColumns = `CREATE TYPE shop.size AS ENUM ('small', 'large');
CREATE TYPE shop.pair AS (a int, b text);
ALTER TABLE shop.t
	ADD b bool NOT NULL DEFAULT true, ADD i smallint NOT NULL DEFAULT -7, ADD r real DEFAULT 0.1, ADD f float8 NOT NULL DEFAULT 2.5,
	ADD d numeric(9, 2) NOT NULL DEFAULT 12.35, ADD n numeric DEFAULT 1.5, ADD padded char(4) DEFAULT 'ab', ADD bin bytea DEFAULT '\xff00',
	ADD dt date NOT NULL DEFAULT '2024-02-29', ADD ts timestamp DEFAULT '2024-02-29 23:11:12.5', ADD tz timestamptz DEFAULT '2024-02-29 23:11:12+02',
	ADD clock time DEFAULT '09:30', ADD span interval DEFAULT '1 month 2 days 3 hours', ADD uid uuid DEFAULT 'f0000000-0000-4000-8000-00000000000b',
	ADD size shop.size DEFAULT 'large', ADD ip inet DEFAULT '192.0.2.1', ADD bits varbit DEFAULT '101', ADD j jsonb DEFAULT '{"a": [1, null]}',
	ADD li int[] DEFAULT '{1,2}', ADD ls text[] DEFAULT '{a,NULL}', ADD lf float8[] DEFAULT '{1.5}', ADD pair shop.pair DEFAULT '(1,x)'`

const queryOfTypes = `@step("sql", name=types)
"""
WITH shops AS (
  SELECT shop, b, i, r, f, d, n, padded, bin, dt, ts, tz, clock, uid, size, ip, bits, count(*) AS sold,
    min_by(span, id) AS any_span, min_by(j, id) AS any_j, min_by(li, id) AS any_li, min_by(ls, id) AS any_ls, min_by(lf, id) AS any_lf,
    min_by(pair, id) AS any_pair, max(uid) AS max_uid, max(clock) AS max_clock, max(length(padded)) AS width, sum(n * d) AS total,
    max(span::text) AS span_text, max(j->'a'->>0) AS member, max(greatest(i, f)) AS larger, max(nullif(i, 0)) AS nonzero,
    bool_and(b AND i IN (-7, 1) AND f IS DISTINCT FROM d) AS holds, max(CASE WHEN NOT b THEN 0 ELSE coalesce(i, 1) END) AS chosen
  FROM sales
  WHERE uid = 'F0000000-0000-4000-8000-00000000000B' AND padded = 'ab' AND size = 'large'
  GROUP BY ALL)
SELECT shops.*, span, j, li, ls, lf, pair FROM shops JOIN sales USING (shop, b, i, r, f, d, n, padded, bin, clock, uid, size, ip, bits)
"""`

// The checkpoint has PostgreSQL's types in stored rows, keys and aggregates. A new row must retract exactly what the
// release published, and deleting an equal old row must restore it.
func TestReleasedTypes(t *testing.T) {
	var s *schema
	connectortest.Stored{
		Name: "types",
		Begin: func(t *testing.T, releaseDir string, capturing bool) string {
			s, _ = releasedTable(t, releaseDir, capturing, addTypedColumns)
			source := `@source("postgres://` + s.server.Address + `/postgres", table=shop.t, follow=true, collation=binary, name=sales)`
			return strings.Join([]string{"@checkpoint(every=20ms)\nScenario: types", source, queryOfTypes, `@sink("file://out.csv")`, `@dlq("file://rejected.jsonl")`}, "\n\n")
		},
		Captured: func(s *checkpoint.Stream) bool { return s.Counts["sales"].Out == 3 && !s.Unpublished() },
		Resume: func(t *testing.T, dir, dsl string) {
			published := currentRows(t, dir)
			r := connectortest.Start(t, dir, dsl, local.StreamOptions{State: filepath.Join(dir, "state")})
			s.exec(t, "INSERT INTO shop.t VALUES (4, 'a', 0, now())")
			r.Await("sales", 4)
			if got := currentRows(t, dir); len(got) != len(published) || maps.Equal(got, published) {
				t.Errorf("the new row did not update its group:\n%v\nthe release published:\n%v", got, published)
			}
			s.exec(t, "DELETE FROM shop.t WHERE id = 2")
			r.Await("sales", 5)
			r.Stop()
			if got := currentRows(t, dir); !maps.Equal(got, published) {
				t.Errorf("the changes add up to:\n%v\nthe release published:\n%v", got, published)
			}
		},
	}.Test(t)
}

// currentRows returns how often each row remains after the changes in out.csv.
func currentRows(t *testing.T, dir string) map[string]int {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "out.csv"))
	if err != nil {
		t.Fatal(err)
	}
	counts := map[string]int{}
	for line := range strings.Lines(string(text)) {
		if row, ok := strings.CutSuffix(line, ",insert\n"); ok {
			counts[row]++
		} else if row, ok := strings.CutSuffix(line, ",delete\n"); ok {
			counts[row]--
		}
	}
	maps.DeleteFunc(counts, func(_ string, n int) bool { return n == 0 })
	return counts
}
