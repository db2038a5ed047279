package postgres

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func seriesPublication(t *testing.T, series string, number int, text string) connector.Publication {
	t.Helper()
	p := publication(t, fmt.Sprintf("%s/%d", series, number), text)
	p.Series, p.Number = series, uint64(number)
	return p
}

func (s *schema) publish(t *testing.T, e connector.Endpoint, p connector.Publication) (refused []string) {
	t.Helper()
	p.Refuse = func(r connector.Refused) error {
		refused = append(refused, fmt.Sprintf("%d %s", r.Row, r.Reason))
		return nil
	}
	if err := s.Publish(t.Context(), e, p); err != nil {
		t.Fatal(err)
	}
	return refused
}

func (s *schema) want(t *testing.T, query, want string) {
	t.Helper()
	if got := s.rows(t, query); got != want {
		t.Errorf("%s returned %q, want %q", query, got, want)
	}
}

func testSeries(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE series.t (id int PRIMARY KEY, n numeric(3, 1), backend int DEFAULT pg_backend_pid())")
	e := s.sink([]connector.Column{{Name: "id"}, {Name: "n"}}, "mode", "upsert", "key", "id")
	s.publish(t, e, seriesPublication(t, "a", 1, "id,n\n1,1\n"))
	for range 2 {
		if got := s.publish(t, e, seriesPublication(t, "a", 3, "id,n\n2,2\n3,1000\n")); len(got) != 1 || !strings.HasPrefix(got[0], "2 out of range") {
			t.Errorf("rejected rows = %q, want row 2 as out of range", got)
		}
		s.exec(t, "UPDATE series.t SET n = n + 1 WHERE id = 2")
	}
	s.want(t, "SELECT n FROM series.t ORDER BY id", "1.0\n4.0\n") // the retry wrote nothing
	s.want(t, "SELECT count(DISTINCT backend) FROM series.t", "1\n")

	s.exec(t, "ALTER TABLE series.t ALTER n TYPE numeric(5, 3)")
	s.publish(t, e, seriesPublication(t, "a", 4, "id,n\n4,0.125\n"))
	s.exec(t, "SELECT pg_terminate_backend(backend, 60000) FROM series.t WHERE id = 4")
	if got := s.publish(t, e, seriesPublication(t, "a", 5, "id,n\n5,5\n")); got != nil {
		t.Errorf("rejected rows of an earlier publication were reported again: %q", got)
	}
	s.publish(t, e, seriesPublication(t, "b", 1, "id,n\n6,6\n"))
	s.want(t, "SELECT series, number, id, refused FROM series.runink_series ORDER BY 1", "a\t5\ta/5\t\\N\nb\t1\tb/1\t\\N\n")

	wantPermanent(t, s.Publish(t.Context(), e, seriesPublication(t, "a", 4, "id,n\n7,7\n")), "has publication 5")
	conflicting := seriesPublication(t, "a", 5, "id,n\n7,7\n")
	conflicting.ID = "after a backup"
	wantPermanent(t, s.Publish(t.Context(), e, conflicting), "a different publication 5")
	s.want(t, "SELECT n FROM series.t WHERE id > 2 ORDER BY id", "0.125\n5.000\n6.000\n")
}

func testSeriesKilled(t *testing.T, s *schema) {
	const rows = 2000
	s.exec(t, "CREATE TABLE series_killed.t (n int)")
	newPublication := func(i int) connector.Publication {
		return seriesPublication(t, "killed", i+1, "n\n"+strings.Repeat(fmt.Sprintln(i), rows))
	}
	connectortest.Killed(t, s.sink([]connector.Column{{Name: "n"}}), 6, newPublication, func(i int, done bool) {
		got := s.rows(t, "SELECT count(*) FROM series_killed.t")
		if got != fmt.Sprintln((i+1)*rows) && (done || got != fmt.Sprintln(i*rows)) {
			t.Fatalf("after publication %d: row count = %s, want complete publications only", i, got)
		}
	})
	s.want(t, "SELECT count(*) FROM series_killed.runink_series", "1\n")
}

func testAtLeastOnce(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE at_least_once.t (n int, backend int DEFAULT pg_backend_pid())")
	for range 3 {
		p := publication(t, "same", "n\n1\n")
		p.AtLeastOnce = true
		s.publish(t, s.sink([]connector.Column{{Name: "n"}}), p)
	}
	s.want(t, "SELECT count(*), count(DISTINCT backend) FROM at_least_once.t", "3\t1\n")
	s.want(t, "SELECT tablename FROM pg_tables WHERE schemaname = 'at_least_once'", "t\n")
}

func testDeletes(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE deletes.t (a int, b text, v text NOT NULL UNIQUE, PRIMARY KEY (a, b)); INSERT INTO deletes.t VALUES (1, 'x', 'p'), (1, 'y', 'q'), (2, 'x', 'r')")
	e := s.sink([]connector.Column{{Name: "op"}, {Name: "a"}, {Name: "b"}, {Name: "v"}}, "mode", "upsert", "key", "b,a", "operation", "op")
	s.publish(t, e, seriesPublication(t, "d", 1, "op,a,b,v\ndelete,1,x,\ninsert,3,x,p\ndelete,2,x,r\ninsert,2,x,s\ninsert,4,x,t\nupdate,4,x,u\ndelete,4,x,u\ndelete,9,x,\n"))
	s.want(t, "TABLE deletes.t ORDER BY 1, 2", "1\ty\tq\n2\tx\ts\n3\tx\tp\n")
	got := s.publish(t, e, seriesPublication(t, "d", 2, "op,a,b,v\nremove,1,y,q\ndelete,2,x,\ninsert,5,x,\nupdate,3,x,w\n"))
	if want := []string{"1 violates constraint operation_is_insert_update_or_delete", "3 is missing"}; !slices.Equal(got, want) {
		t.Errorf("rejected rows: got %q, want %q", got, want)
	}
	s.want(t, "TABLE deletes.t ORDER BY 1, 2", "1\ty\tq\n3\tx\tw\n")
}

func TestStreamingSinkOptions(t *testing.T) {
	isolateEnv(t)
	for want, options := range map[string]map[string]string{
		"input is unbounded":              {"mode": "replace"},
		"operation= requires mode=upsert": {"operation": "op"},
		"no column kind":                  {"mode": "upsert", "key": "id", "operation": "kind"},
		"holds the operation":             {"mode": "upsert", "key": "id,op", "operation": "op"},
	} {
		options["table"] = "t"
		_, err := new(database).Plan(connector.Endpoint{URI: "postgres://db/shop", Sink: true, Follow: true, Options: options, Columns: []connector.Column{{Name: "id"}, {Name: "op"}}})
		wantPermanent(t, err, want)
	}
}
