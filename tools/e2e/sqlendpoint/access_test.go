//go:build cluster

package sqlendpoint

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
)

// withPeople writes the table people, whose email and year of birth are personal, and two tables downstream of it.
func (s *site) withPeople() {
	s.t.Helper()
	s.run("run", filepath.Join("testdata", "people.dsl"), "--herd", herd, "--wait")
	s.write("contacts", "SELECT id, upper(email) AS address, born FROM people")
	s.write("shop.mailing", "SELECT id, 'to ' || lower(address) AS line, born + 1 AS year FROM contacts")
}

// cachedFiles returns the content of the files on the endpoint's disk, except those of queries.
func (s *site) cachedFiles() (contents [][]byte) {
	s.t.Helper()
	names, err := fs.Glob(os.DirFS(s.cacheDir), "*/[0-9]*")
	check(s.t, err)
	for _, name := range names {
		content, err := os.ReadFile(filepath.Join(s.cacheDir, name))
		check(s.t, err)
		contents = append(contents, content)
	}
	return contents
}

//test:covers cmd/runink/sqlendpoint controlplane/services/queries controlplane/services/blobs pipeline/rewriter
func TestViewerCannotSelectOrFilterByMaskedValues(t *testing.T) {
	s := newSite(t)
	s.withPeople()
	viewer, runner := s.as("viewer").connect(t), s.as("runner").connect(t)
	for range 2 { // The second time, the cache has the files of both roles.
		for _, test := range []struct{ query, runner, viewer string }{
			{"SELECT id, email, born FROM people WHERE id = 1", "1|ann@example.org|1980", "1|***|NULL"},
			{"SELECT count(*) FROM people WHERE email = 'ann@example.org'", "1", "0"},
			{"SELECT count(*) FROM people WHERE born < 1985", "1", "0"},
			{"SELECT count(DISTINCT phone), bool_and(phone LIKE 'tok%') FROM people", "2|f", "2|t"},
			{"SELECT address FROM contacts WHERE id = 2", "BOB@EXAMPLE.ORG", "***"},
			{"SELECT line, year FROM shop.mailing WHERE id = 1", "to ann@example.org|1981", "***|NULL"},
			{"SELECT count(*) FROM shop.mailing WHERE line LIKE '%ann%' OR year = 1991", "2", "0"},
			{"SELECT count(*) FROM shop.mailing JOIN (VALUES ('to bob@example.org')) AS v (line) USING (line)", "1", "0"},
			{"SELECT id FROM shop.mailing ORDER BY line DESC, id", "2;1", "1;2"},
		} {
			expectRows(t, runner, test.query, test.runner)
			expectRows(t, viewer, test.query, test.viewer)
		}
	}
	if _, err := tryQuery(t.Context(), viewer, "SELECT line::int FROM shop.mailing"); err == nil || strings.Contains(err.Error(), "example") {
		t.Errorf("a failed cast gives %v, want an error without the value", err)
	}

	s.write("nobody", "SELECT * FROM people WHERE id = 0")
	expectRows(t, viewer, "SELECT count(email) FROM nobody", "0")

	// Every type keeps its column, and loses its values.
	s.write("typed", `SELECT born::numeric(30, 2) AS a, make_date(born, 1, 1) AS b, ARRAY[born] AS c, email::bytea AS d, md5(email)::uuid AS e, born > 0 AS f,
		{'email': email} AS g, born * INTERVAL '1 month' AS h, to_json(email) AS i, born * 0.5::float8 AS j, to_timestamp(born) AS k FROM people WHERE id = 1`)
	expectRows(t, viewer, "SELECT * FROM typed", strings.Repeat("NULL|", 10)+"NULL")
	expectRows(t, viewer, "SELECT count(*) FROM typed WHERE b < '2000-01-01' OR a > 0", "0")

	// A later mark covers files that the viewer has already read.
	expectRows(t, viewer, "SELECT city FROM people WHERE id = 1", "Oslo")
	s.run("catalog", "set", herd+"/table://people", "--column", "city", "--tag", "pii")
	expectRows(t, viewer, "SELECT city FROM people WHERE id = 1", "***")
}

//test:covers cmd/runink/sqlendpoint controlplane/services/queries controlplane/services/tables pipeline/compile/views.go
func TestViewsThroughTheEndpoint(t *testing.T) {
	s := newSite(t)
	s.withPeople()
	for _, view := range [][2]string{{"halves", "SELECT id / 2 AS half, line FROM shop.mailing"}, {"shop.first", "FROM halves WHERE half < 1"}} {
		file := filepath.Join(t.TempDir(), "view.sql")
		check(t, os.WriteFile(file, []byte(view[1]), 0o600))
		s.run("table", "put", view[0], "--view", file, "--herd", herd)
	}
	viewer, runner := s.as("viewer").connect(t), s.as("runner").connect(t)
	expectRows(t, runner, "SELECT half, line, 1 / 2 FROM shop.first", "0.5|to ann@example.org|0")
	expectRows(t, viewer, "SELECT line, line LIKE '%ann%' FROM shop.first", "***|f")
	expectRows(t, viewer, "SELECT viewname FROM pg_views ORDER BY 1", "first;halves")
	expectRows(t, viewer, "SELECT pg_get_viewdef(oid, true) FROM pg_class WHERE relname = 'first'", "FROM halves WHERE half < 1")
	expectRows(t, viewer, "SELECT count(*) FROM pg_tables WHERE tablename = 'first'", "0")
	expectRows(t, viewer, `SELECT table_type, column_name FROM information_schema.tables JOIN information_schema.columns USING (table_name)
		WHERE table_name = 'first' ORDER BY 2`, "VIEW|half;VIEW|line")
}

//test:covers cmd/runink/sqlendpoint controlplane/services/queries controlplane/services/forgetting
func TestForgetInvalidatesTheCache(t *testing.T) {
	s := newSite(t)
	s.withPeople()
	viewer, runner := s.as("viewer").connect(t), s.as("runner").connect(t)
	expectRows(t, viewer, "SELECT id FROM people", "1;2")
	expectRows(t, runner, "SELECT id FROM people", "1;2")
	before := s.cachedFiles()
	if len(before) != 2 {
		t.Fatalf("the cache has %d files, want one for each role", len(before))
	}
	s.run("forget", "ann@example.org", "--herd", herd)
	expectRows(t, runner, "SELECT id FROM people", "2")
	for _, content := range s.cachedFiles() {
		if slices.ContainsFunc(before, func(old []byte) bool { return bytes.Equal(old, content) }) {
			t.Error("the cache still has a file with the erased row")
		}
	}
	expectRows(t, viewer, "SELECT id FROM people", "2")
}

//test:covers cmd/runink/sqlendpoint cmd/runink/audit_queries.go controlplane/services/queries
func TestQueriesAreLogged(t *testing.T) {
	s := newSite(t)
	s.withPeople()
	s.write("contacts", "SELECT born, id, address FROM contacts", "--out-key", "mode=append")
	viewer := s.as("viewer").connect(t)
	expectRows(t, viewer, "SELECT sum(c.id) FROM contacts c /* for ann */ JOIN people USING (id) WHERE city <> 'Paris' AND id > 0", "6")
	expectRows(t, viewer, "SELECT count(*) FROM pg_tables WHERE schemaname = 'shop'", "1")
	lines := strings.Split(strings.TrimSpace(s.run("audit", "queries", herd)), "\n")
	const want = "contacts@2 (masked), people@1 (masked) SELECT sum(c.id) FROM contacts c JOIN people USING (id) WHERE city <> ? AND id > ?"
	if len(lines) != 2 || !strings.Contains(lines[1], " key:") || !strings.HasSuffix(strings.Join(strings.Fields(lines[1]), " "), want) {
		t.Errorf("the log is %q, want one record with %q", lines, want)
	}
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sql_listen.go controlplane/services/queries
func TestAccessIsRefused(t *testing.T) {
	s := newSite(t)
	s.write("t", "SELECT 1 AS n")
	s.run("herd", "put", "other")
	key, err := s.CreateKey(t.Context(), herd, "admin")
	check(t, err)
	admin := login{s.address, s.certificate, herd, key.GetSecret()}
	for options, want := range map[string]string{
		"password=wrong":                      "28P01",
		"password=" + key.GetSecret() + "x":   "28P01",
		"password='two words'":                "28P01",
		"dbname=other":                        "42501",
		"sslmode=disable":                     "28000",
		"options='-c client_encoding=LATIN1'": "22023",
	} {
		if _, err := admin.dial(t.Context(), options); codeOf(err) != want {
			t.Errorf("connecting with %.40s: %v, want SQLSTATE %s", options, err, want)
		}
	}

	conn := admin.connect(t)
	file := filepath.Join(t.TempDir(), "local.csv")
	check(t, os.WriteFile(file, []byte("a\n1\n"), 0o600))
	for text, want := range map[string]string{
		"SELECT * FROM read('%s')":           "0A000",
		"SELECT * FROM read_csv('%s')":       "0A000",
		"SELECT (SELECT count(*) FROM '%s')": "0A000",
		`SELECT * FROM "%s"`:                 "42P01",
		"COPY t TO '%s'":                     "0A000",
		"COPY t FROM '%s'":                   "25006",
		"INSERT INTO t VALUES ('%s')":        "25006",
		"CREATE TABLE u AS SELECT '%s'":      "25006",
		"SELECT '%s' INTO u":                 "0A000",
	} {
		expectCode(t, conn, fmt.Sprintf(text, file), want)
	}
	expectCode(t, conn, "SELECT * FROM read('table://t', version => 1)", "0A000")
	expectCode(t, conn, "SELECT * FROM other.public.t", "42P01")
	expectCode(t, conn, "BEGIN ISOLATION LEVEL SERIALIZABLE", "0A000")
	expectCode(t, conn, "SET TIME ZONE 'Asia/Tokyo'", "22023")
	expectRows(t, conn, "SELECT * FROM dev.public.t", "1")

	_, err = v1.NewIdentityServiceClient(s.API).RevokeKey(t.Context(), &v1.RevokeKeyRequest{Id: key.GetKey().GetId()})
	check(t, err)
	expectCode(t, conn, "SELECT * FROM t", "28P01")
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sql_listen.go
func TestBadEndpointFlags(t *testing.T) {
	s := newSite(t)
	for flags, want := range map[string]string{
		"--listen :0":                                 "is not a loopback address",
		"--listen 127.0.0.1:0 --cert chain.pem":       "--cert and --key must be used together",
		"--listen 127.0.0.1:0 --cert none --key none": "load the certificate",
		"--listen 127.0.0.1:0 --herd dev":             "cannot be combined with --herd",
		"--listen 127.0.0.1:0 SELECT":                 "cannot be combined with a query",
		"--listen 127.0.0.1:0 --query-memory 1Mi":     "at least",
		"--listen 127.0.0.1:0 --max-queries 0":        "must be positive",
		"--listen " + s.address:                       "address already in use",
		"--herd dev --max-queries 2 SELECT":           "--max-queries requires --listen",
	} {
		if _, err := s.CLI.Run(t.Context(), strings.Fields("sql "+flags)...); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", flags, err, want)
		}
	}
}

//test:covers controlplane/services/catalog controlplane/services/forgetting pipeline/rewriter pipeline/engine/reject.go cmd/runink/sqlcmd
func TestDerivedPersonalDataStaysHidden(t *testing.T) {
	s := newSite(t)
	s.withPeople()
	s.write("cities", "SELECT city FROM people WHERE id = 1")
	s.write("nested", "SELECT id, {'a': [email]} AS contact FROM people")
	viewer := s.as("viewer").connect(t)
	s.run("catalog", "set", herd+"/table://people", "--column", "city", "--tag", "pii")
	expectRows(t, viewer, "SELECT city FROM cities", "***")

	for _, query := range []string{"SELECT regexp_matches('a', email || '(') FROM people", "PIVOT people ON email USING count(*)"} {
		if _, err := s.CLI.Run(t.Context(), "sql", "--language", "0.5", "--herd", herd, query); err == nil || strings.Contains(err.Error(), "@example.org") {
			t.Errorf("%s: got %v, want an error without an address", query, err)
		}
	}

	const pivot = "PIVOT (SELECT city, id FROM people) ON city USING count(*)" // Only the catalog has this mark.
	if _, err := s.CLI.Run(t.Context(), "sql", "--language", "0.5", "--herd", herd, pivot); !strings.Contains(fmt.Sprint(err), "its values are personal data") {
		t.Errorf("%s: got %v, want a refusal", pivot, err)
	}

	s.run("forget", "ann@example.org", "--herd", herd)
	expectRows(t, viewer, "SELECT id FROM nested", "2")
}

//test:covers cmd/runink/sqlendpoint cmd/runink/anonymous.go
func TestSessionOutlivesTheClustersAddress(t *testing.T) {
	s := newSite(t)
	s.write("numbers", "SELECT 7 AS n")
	conn := s.as("viewer").connect(t)
	expectRows(t, conn, "SELECT n FROM numbers", "7")
	check(t, s.Stop())
	s.startCluster() // It listens on another port.
	expectRows(t, conn, "SELECT n FROM numbers", "7")
}
