package postgres

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/sdk/connector"
)

func secondOfMarch() *connector.TimeRange {
	from := time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)
	return &connector.TimeRange{Column: "at", From: from, To: from.AddDate(0, 0, 1)}
}

const rowsAroundADay = "(1, '2026-03-01 23:59:59.999999Z'), (2, '2026-03-02 00:00Z'), (3, '2026-03-02 23:59:59.999999Z'), (4, '2026-03-03 00:00Z'), (5, NULL)"

// inOtherZone gives new sessions a default time zone that the connector must override.
func (s *schema) inOtherZone(t *testing.T) {
	s.exec(t, "ALTER DATABASE postgres SET timezone = 'Asia/Tokyo'")
	t.Cleanup(func() {
		if _, err := s.admin.Exec(context.WithoutCancel(t.Context()), "ALTER DATABASE postgres RESET timezone"); err != nil {
			t.Error(err)
		}
	})
}

func testOverwrite(t *testing.T, s *schema) {
	s.inOtherZone(t)
	e := s.sink([]connector.Column{{Name: "id", Type: "int64"}, {Name: "at", Type: "time"}}, "mode", "overwrite", "time", "at")
	e.Range = secondOfMarch()
	for _, typ := range []string{"timestamptz", "timestamp", "date"} {
		s.exec(t, "DROP TABLE IF EXISTS overwrite.t; CREATE TABLE overwrite.t (id int, at "+typ+"); INSERT INTO overwrite.t VALUES "+rowsAroundADay)
		for _, step := range [][2]string{{"6,2026-03-02T00:00:00Z\n", "1 4 5 6"}, {"", "1 4 5"}} {
			if err := s.Publish(t.Context(), e, publication(t, typ+step[1], "id,at\n"+step[0])); err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(strings.Fields(s.rows(t, "SELECT id FROM overwrite.t ORDER BY id")), " "); got != step[1] {
				t.Errorf("%s: the table has the rows %s, want %s", typ, got, step[1])
			}
		}
	}
	e.Range.To = e.Range.From.Add(time.Hour)
	wantPermanent(t, s.Check(t.Context(), e), "cannot hold the times")

	s.exec(t, "ALTER TABLE overwrite.t ALTER at TYPE timestamptz(0)")
	if err := s.Publish(t.Context(), e, publication(t, "rounded", "id,at\n7,2026-03-02T00:30:00.6Z\n")); err != nil {
		t.Errorf("a value that is rounded within the partition: %v", err)
	}
	wantPermanent(t, s.Publish(t.Context(), e, publication(t, "moved", "id,at\n7,2026-03-02T00:59:59.6Z\n")), "round")
}

func testReadRange(t *testing.T, s *schema) {
	s.inOtherZone(t)
	for _, typ := range []string{"timestamptz", "timestamp", "date"} {
		s.exec(t, "DROP TABLE IF EXISTS read_range.t; CREATE TABLE read_range.t (id int, at "+typ+"); INSERT INTO read_range.t VALUES "+rowsAroundADay)
		for _, e := range []connector.Endpoint{s.endpoint(), s.query(t, "SELECT * FROM read_range.t")} {
			e.Range = secondOfMarch()
			var ids string
			for line := range strings.Lines(strings.Join(s.read(t, e), "")) {
				ids += line[:1]
			}
			if ids != "i23" {
				t.Errorf("%s, %v: the lines start with %q, want the header and rows 2 and 3", typ, e.Options, ids)
			}
		}
	}
}
