package postgres

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

func TestSnapshotsHaveNoTimeouts(t *testing.T) {
	s := newSchema(t, startNewest(t), "limited")
	s.create(t, "id int")
	idle := []string{"transaction_timeout", "idle_in_transaction_session_timeout"}
	all := append([]string{"statement_timeout", "lock_timeout", "idle_session_timeout"}, idle...)
	for _, name := range all {
		s.exec(t, "ALTER ROLE CURRENT_USER SET "+name+" = '1h'")
	}
	wantOff := func(c *pgx.Conn, names []string) {
		t.Helper()
		defer closeNow(t.Context(), c)
		for _, name := range names {
			if r, err := c.PgConn().Exec(t.Context(), "SHOW "+name).ReadAll(); err != nil || string(r[0].Rows[0][0]) != "0" {
				t.Errorf("%s is not off: %v", name, err)
			}
		}
	}
	reader, err := s.newCDCReader(s.endpoint(), &connector.Feed{})
	if err != nil {
		t.Fatal(err)
	}
	for _, replication := range []bool{false, true} {
		c, err := reader.connect(t.Context(), replication)
		if err != nil {
			t.Fatal(err)
		}
		wantOff(c, all)
	}
	if _, err := s.Splits(t.Context(), s.endpoint()); err != nil {
		t.Fatal(err)
	}
	if s.stopAdmitting != nil {
		s.stopAdmitting()
	}
	wantOff(s.snapshot, idle)
}
