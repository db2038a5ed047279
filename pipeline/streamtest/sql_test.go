package streamtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/local"
)

func queryOverEvents(query string) string {
	return withFastCheckpoints(`@source("file://events/", follow=true)` + "\n\n" + strings.Replace(streamQuery(query), "COPIES", "", 1) +
		"\n\n" + `@sink("file://out.jsonl")` + "\n\n" + `@dlq("file://rejected.jsonl")` + "\n")
}

// An open window keeps its rows when the query gets a filter and its aggregates change places.
func TestEditedQueryKeepsItsState(t *testing.T) {
	const from = " FROM tumble(events, at, INTERVAL '1 minute') "
	s := newPipelineDir(t)
	s.put("events/1.jsonl", events("a", 1, 2))
	r := s.start(s.plan(queryOverEvents("SELECT sum(1) AS n, sum(10) AS tens"+from+"GROUP BY window_start")), local.Options{})
	r.await("events", 2)
	r.end()
	s.put("events/2.jsonl", events("a", 3)+events("b", 4))
	r = s.start(s.plan(queryOverEvents("SELECT n, tens FROM (SELECT sum(10) AS tens, sum(1) AS n"+from+"WHERE key = 'a' GROUP BY window_start) t")), drainOptions)
	r.await("events", 4)
	r.end()
	s.wantLines("out.jsonl", `{"n":3,"tens":30}`)
}

func TestQueriesThatCannotStream(t *testing.T) {
	s := newPipelineDir(t)
	s.put("events/1.jsonl", events("a", 1))
	for query, want := range map[string]string{
		"SELECT * FROM events ORDER BY key":                                                        "ORDER BY or LIMIT alone on an unbounded stream",
		"SELECT key FROM hop(events, at, INTERVAL '1' MINUTE, INTERVAL '2' MINUTE)":                "add GROUP BY window_start",
		"SELECT max(window_end) FROM session(events, at, INTERVAL '1' HOUR) GROUP BY window_start": "add GROUP BY window_start",
		"SELECT 1 FROM tumble(events, key, INTERVAL '1' HOUR) GROUP BY window_start":               "must be a timestamp column",
		"SELECT 1 FROM tumble(events, at, INTERVAL '1 mon 1d') GROUP BY window_start":              "without months",
	} {
		if _, err := s.compile(queryOverEvents(query)); err == nil || !strings.Contains(err.Error(), want) || strings.Count(err.Error(), "error[") != 1 {
			t.Errorf("%s\ngot %v, want %q", query, err, want)
		}
	}
}

func TestQuerySeesNullsThatArriveLater(t *testing.T) {
	s := newPipelineDir(t)
	s.put("events/1.jsonl", `{"key":"a","n":1,"ok":true,"at":"`+timestampAt(1)+`"}`)
	p := s.plan(queryOverEvents("SELECT count(*) AS rows, count(key) + count(n) + count(ok) AS known FROM tumble(events, at, INTERVAL '1 minute') GROUP BY window_start"))
	s.put("events/2.jsonl", `{"key":null,"n":null,"at":"`+timestampAt(2)+`"}`)
	r := s.start(p, drainOptions)
	r.await("events", 2)
	r.end()
	s.wantLines("out.jsonl", `{"rows":2,"known":3}`)
}

func TestUpdatingGroupsCannotBeUsedAgain(t *testing.T) {
	const groups = "SELECT key, count(*) FROM events GROUP BY "
	s := newPipelineDir(t)
	s.put("events/1.jsonl", events("a", 1))
	for _, rest := range []string{"key HAVING count(*) < 3", "ROLLUP (key)", "key UNION ALL " + groups + "key"} {
		_, err := s.compile(strings.Replace(queryOverEvents(groups+rest), ") @window(lateness=5s)", ", ttl=1d)", 1))
		if err == nil || !strings.Contains(err.Error(), "keep changing") {
			t.Errorf("%s: got %v", rest, err)
		}
	}
}

func TestJoinOnTimesThatAreNotEventTimes(t *testing.T) {
	for _, tables := range []string{
		"events x JOIN events y ON x.at = y.due",
		"events x JOIN (SELECT at::timestamp AS at FROM events) y ON x.at = y.at",
		"(SELECT key, at + INTERVAL '1 day' AS at FROM events) x JOIN (SELECT due + INTERVAL '24 hours' AS at FROM events) y USING (at)",
	} {
		s := newPipelineDir(t)
		s.put("events/1.jsonl", fmt.Sprintf(`{"key":"a","at":%q,"due":%[1]q}`+"\n", timestampAt(1)))
		r := s.start(s.plan(strings.Replace(queryOverEvents("SELECT x.key FROM "+tables), "@window(lateness=5s)", "", 1)), drainOptions)
		r.await("events", 1)
		r.end()
		s.wantLines("out.jsonl", `{"key":"a"}`)
	}
}
