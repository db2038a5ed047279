package postgres

import (
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
)

// The first publisher hangs with its transaction open, and with a lock that keeps others from inspecting the table.
func testHungPublisher(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE hung.t (n int)")
	s.takeoverDelay = time.Millisecond
	e := s.sink([]connector.Column{{Name: "n"}})
	hung, _, err := s.begin(t.Context(), []connector.SinkPublication{{Endpoint: e, Publication: publication(t, "hung", "n\n1\n")}})
	if err != nil {
		t.Fatal(err)
	}
	defer closeNow(t.Context(), hung.conn)
	if _, err := hung.conn.Exec(t.Context(), "TRUNCATE hung.t; INSERT INTO hung.t VALUES (1)"); err != nil {
		t.Fatal(err)
	}
	s.publish(t, e, publication(t, "hung", "n\n1\n"))
	if _, err := hung.conn.Exec(t.Context(), "COMMIT"); err == nil {
		t.Error("the first publisher could still commit")
	}
	s.want(t, "TABLE hung.t", "1\n")
}
