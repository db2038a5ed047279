package postgres

import (
	"bytes"
	"errors"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/wait"
)

func (s *schema) awaitBlocked(t *testing.T) {
	t.Helper()
	wait.For(t.Context(), t, "a blocked session", func() error {
		if s.rows(t, "SELECT pid FROM pg_locks WHERE NOT granted") == "" {
			return errors.New("no session waits for a lock")
		}
		return nil
	})
}

// A statement that waits for a run's snapshot must not block that run's readers, in whatever process.
func testReadBeforeAlter(t *testing.T, s *schema) {
	s.exec(t, "ALTER DATABASE postgres SET deadlock_timeout = '10ms'")
	defer s.exec(t, "ALTER DATABASE postgres RESET ALL")
	table := s.name + ".t"
	for statement, e := range map[string]connector.Endpoint{
		"ALTER TABLE " + table + " ADD m int": s.endpoint(),
		"TRUNCATE " + table + "1":             s.endpoint(),
		"DROP TABLE " + table:                 s.query(t, "TABLE "+table),
	} {
		s.exec(t, "DROP TABLE IF EXISTS t; CREATE TABLE t (n int) PARTITION BY LIST (n); CREATE TABLE t1 PARTITION OF t DEFAULT; INSERT INTO t VALUES (1)")
		splits, err := s.Splits(t.Context(), e)
		if err != nil {
			t.Fatal(err)
		}
		other, altered := &schema{server: s.server}, make(chan error, 1)
		other.connect(t)
		go func() {
			_, err := other.admin.Exec(t.Context(), statement)
			altered <- err
		}()
		s.awaitBlocked(t)
		var got bytes.Buffer
		err = new(database).Read(t.Context(), e, splits[0], &got)
		s.releaseSnapshot(t.Context())
		if err = errors.Join(err, <-altered); err != nil || got.String() != "n\n1\n" {
			t.Errorf("%s: read %q, %v", statement, &got, err)
		}
	}
}

// A rewritten table looks empty to a snapshot that was taken while the read waited for its lock.
func testReadAfterAlter(t *testing.T, s *schema) {
	for _, statement := range []string{"ALTER TABLE t ALTER n TYPE bigint", "TRUNCATE t; INSERT INTO t VALUES (1)", "DROP TABLE t; CREATE TABLE t AS SELECT 1 AS n"} {
		s.exec(t, "DROP TABLE IF EXISTS t; CREATE TABLE t AS SELECT 1 AS n")
		s.exec(t, "BEGIN; "+statement)
		var got bytes.Buffer
		read := make(chan error, 1)
		go func() {
			splits, err := s.Splits(t.Context(), s.endpoint())
			if err == nil {
				err = s.Read(t.Context(), s.endpoint(), splits[0], &got)
			}
			read <- err
		}()
		s.awaitBlocked(t)
		s.exec(t, "COMMIT")
		if err := <-read; err != nil || got.String() != "n\n1\n" {
			t.Errorf("%s: read %q, %v", statement, &got, err)
		}
		s.releaseSnapshot(t.Context())
	}
}
