package postgres

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestSinkGroups(t *testing.T) {
	isolateEnv(t)
	server := servers.StartPostgres(t)
	for name, test := range map[string]func(*testing.T, *schema){
		"linked": testLinkedTables, "truncates": testTruncate, "partly_done": testPartlyDoneGroup, "grouping": testGrouping, "failures": testGroupUnderFailures,
	} {
		t.Run(name, func(t *testing.T) {
			s := newSchema(t, server, name)
			s.exec(t, "SET search_path = "+name)
			test(t, s)
		})
	}
}

// member returns the first publication for a table with the columns id and v. Spaces separate the rows. If they begin
// with an operation, the sink upserts them.
func (s *schema) member(t *testing.T, table, rows string) connector.SinkPublication {
	t.Helper()
	columns, header := []connector.Column{{Name: "op"}, {Name: "id"}, {Name: "v"}}, "op,id,v "
	e := s.sink(columns, "mode", "upsert", "key", "id", "operation", "op")
	if rows[0] <= '9' {
		e, header = s.sink(columns[1:]), "id,v "
	}
	e.Block, e.Options["table"] = t.Name()+table+rows, s.name+"."+table
	return connector.SinkPublication{Endpoint: e, Publication: seriesPublication(t, e.Block, 1, strings.ReplaceAll(header+rows+" ", " ", "\n"))}
}

func (s *schema) pairs(t *testing.T, table string) string {
	t.Helper()
	return strings.TrimSpace(s.rows(t, "SELECT coalesce(string_agg(concat(id, ':', v), ' ' ORDER BY id), '') FROM "+table))
}

func testLinkedTables(t *testing.T, s *schema) {
	const (
		unchanged = "1:10 2:20 / 1:1 2:2"
		swap      = "update,1,0 update,2,10 update,1,20"
		cycle     = "ALTER TABLE p ADD FOREIGN KEY (v) REFERENCES c NOT VALID"
	)
	for name, c := range map[string]struct {
		setup, parent, child, secondParent string
		want, rejected, failure            string
		restricts                          bool // the case needs a foreign key without CASCADE
	}{
		"inserts":                   {parent: "insert,3,30", child: "insert,3,3", want: "1:10 2:20 3:30 / 1:1 2:2 3:3"},
		"deletes":                   {parent: "delete,1,", child: "delete,1,", want: "2:20 / 2:2"},
		"new key":                   {parent: "delete,1, insert,7,10", child: "update,1,7", want: "2:20 7:10 / 1:7 2:2"},
		"cycle":                     {setup: cycle, parent: "3,4", child: "4,3", want: "1:10 2:20 3:4 / 1:1 2:2 4:3"},
		"cycle with an invalid row": {setup: cycle, parent: "3,4", child: "5x,1 4,3", want: "1:10 2:20 3:4 / 1:1 2:2 4:3", rejected: "c1"},
		"swap":                      {parent: swap + " insert,5,50 delete,5,", child: "insert,5,5 delete,5,", want: "1:20 2:10 / 1:1 2:2"},
		"swap by deletes":           {parent: "delete,1, insert,1,0 delete,2, insert,2,10 delete,1, insert,1,20", want: "1:20 2:10 / 1:1 2:2"},
		"swap and new key":          {parent: swap + " delete,1, insert,7,20", child: "update,1,7", want: "2:10 7:20 / 1:7 2:2"},
		"truncates":                 {parent: "truncate,, insert,2,10", child: "truncate,, insert,9,2", want: "2:10 / 9:2"},
		"reloaded parent":           {parent: "truncate,, insert,1,11 insert,2,21", want: "1:11 2:21 / 1:1 2:2"},
		"reload swaps":              {parent: "truncate,, insert,1,20 insert,2,10", child: "truncate,, insert,9,2", want: "1:20 2:10 / 9:2"},
		"null key":                  {setup: "INSERT INTO p VALUES (NULL, 5)", parent: "update,,6", want: "1:10 2:20 :6 / 1:1 2:2"},
		"reloaded null key":         {setup: "INSERT INTO p VALUES (NULL, 5)", parent: "truncate,, insert,,5", child: "truncate,,", want: ":5 / "},
		"same table":                {parent: "insert,3,30", secondParent: "update,3,31", child: "3,3", want: "1:10 2:20 3:31 / 1:1 2:2 3:3"},
		"orphan":                    {parent: "insert,3,30", child: "insert,3,4", want: unchanged, failure: "c_v_fkey"},
		"invalid row":               {parent: "insert,3,30", child: "insert,3,3 insert,x,3", want: unchanged, failure: "linked.c: row 2, column id"},
		"rejected orphan":           {parent: "3,30 4,x", child: "4,4 3,3", want: "1:10 2:20 3:30 / 1:1 2:2 3:3", rejected: "c1p2"},
		"rejected delete":           {parent: "delete,1, delete,2,", child: "delete,1,", want: "2:20 / 2:2", rejected: "p2", restricts: true},
	} {
		for _, action := range []string{"RESTRICT", "NO ACTION INITIALLY DEFERRED", "CASCADE"} {
			if c.restricts && action == "CASCADE" {
				continue
			}
			t.Run(name+"/"+action, func(t *testing.T) {
				s.exec(t, `DROP TABLE IF EXISTS p, c; CREATE TABLE p (id int UNIQUE, v int UNIQUE);
					CREATE TABLE c (id int PRIMARY KEY, v int REFERENCES p (id) ON DELETE `+action+`);
					INSERT INTO p VALUES (1, 10), (2, 20); INSERT INTO c VALUES (1, 1), (2, 2); SET CONSTRAINTS ALL IMMEDIATE; `+c.setup)
				var group []connector.SinkPublication
				var rejected string
				for _, sink := range [][2]string{{"c", c.child}, {"p", c.parent}, {"p", c.secondParent}} {
					if sink[1] == "" {
						continue
					}
					m := s.member(t, sink[0], sink[1])
					if c.rejected != "" {
						m.Publication.Refuse = func(r connector.Refused) error {
							rejected += fmt.Sprint(sink[0], r.Row)
							return nil
						}
					}
					group = append(group, m)
				}
				for range 2 { // A retry has the same outcome.
					rejected = ""
					if err := s.PublishGroup(t.Context(), group); c.failure != "" {
						wantPermanent(t, err, c.failure)
					} else if err != nil {
						t.Fatal(err)
					}
					if got := s.pairs(t, "p") + " / " + s.pairs(t, "c"); got != c.want || rejected != c.rejected {
						t.Fatalf("got %q with %q rejected, want %q with %q", got, rejected, c.want, c.rejected)
					}
				}
			})
		}
	}
	s.exec(t, "CREATE TABLE by_value (v int REFERENCES p (v) ON DELETE CASCADE)")
	e := s.member(t, "p", "delete,1,").Endpoint
	e.Follow = true
	log := connectortest.Stderr(t, func() {
		if err := s.Check(t.Context(), e); err != nil {
			t.Error(err)
		}
	})
	if !strings.Contains(log, "by_value_v_fkey") || strings.Contains(log, "c_v_fkey") {
		t.Errorf("want a warning about by_value only, got %q", log)
	}
}

func testTruncate(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE t (id int PRIMARY KEY, v text NOT NULL); INSERT INTO t VALUES (1, 'a')")
	for _, c := range []struct{ rows, want, rejected string }{
		{"insert,2,truncate", "1:a 2:truncate", ""},
		{"insert,3,c truncate,, insert,4,d truncate,junk, insert,1,e insert,5,f delete,5,", "1:e", ""},
		{"insert,6,g truncate,, insert,7, insert,8,h", "8:h", "3 is missing"},
		{"insert,9,i truncate,9,i", "", ""},
	} {
		m := s.member(t, "t", c.rows)
		rejected := strings.Join(s.publish(t, m.Endpoint, m.Publication), ";")
		if got := s.pairs(t, "t"); got != c.want || rejected != c.rejected {
			t.Errorf("%s: got %q with %q rejected, want %q with %q", c.rows, got, rejected, c.want, c.rejected)
		}
	}
	s.publish(t, s.member(t, "t", "truncate,,").Endpoint,
		publication(t, "parts", "op,id,v\ninsert,1,a\ninsert,2,b\n", "op,id,v\ntruncate,,\n", "op,id,v\ninsert,3,c\n"))
	s.want(t, "TABLE t", "3\tc\n")
}

// Release 0.3 published each sink separately, so it can have stopped between two sinks of a checkpoint.
func testPartlyDoneGroup(t *testing.T, s *schema) {
	s.exec(t, "CREATE TABLE a (id int, v int); CREATE TABLE b (LIKE a)")
	a, b := s.member(t, "a", "1,1"), s.member(t, "b", "2,2")
	s.publish(t, a.Endpoint, a.Publication)
	if err := s.PublishGroup(t.Context(), []connector.SinkPublication{a, b}); err != nil {
		t.Fatal(err)
	}
	s.want(t, "TABLE a UNION ALL TABLE b", "1\t1\n2\t2\n")
}

const followFiles = `@source("file://in-*.jsonl", follow=true, name=in)`

// addFile gives followFiles a row.
func (s *pipelineEnv) addFile(id int) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, fmt.Sprintf("in-%d.jsonl", id)), fmt.Appendf(nil, "{\"id\":%d}\n", id), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *pipelineEnv) appendTo(table string) string {
	return fmt.Sprintf(`@sink("postgres://%s/postgres", table=%s.%s, name=%[3]s)`, s.address, s.name, table)
}

func testGrouping(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.addFile(1)
	const secret = ` @secret("other", as="auth")`
	result := connectortest.Compile(t, s.dir, s.dsl(followFiles, s.appendTo("a"), s.appendTo("b")+secret, s.appendTo("c"), s.appendTo("d")+secret,
		strings.Replace(s.appendTo("e"), "/postgres", "/other", 1), strings.Replace(s.appendTo("f"), "//", "//other@", 1),
		strings.Replace(s.appendTo("g"), ")", ", delivery=at_least_once)", 1)), "")
	if result.Diags.HasErrors() {
		t.Fatal(result.Diags.Render())
	}
	p := result.Plans[0]
	if got := fmt.Sprint(p.SinkGroup("a"), p.SinkGroup("d"), p.SinkGroup("e"), p.SinkGroup("f")); got != "[a c] [b d] [e] [f]" {
		t.Errorf("groups = %s", got)
	}
}

func testGroupUnderFailures(t *testing.T, schema *schema) {
	s := schema.pipelineEnv(t)
	s.exec(t, "CREATE TABLE a (id int, tx bigint DEFAULT txid_current()); CREATE TABLE b (LIKE a INCLUDING ALL, CHECK (id <> 3))")
	blocks := []string{followFiles, s.appendTo("a"), `@step("filter", where="id > 1")`, s.appendTo("b")}
	s.addFile(1)
	r := s.start(blocks...)
	s.awaitEqual(r, "SELECT id FROM a", "VALUES (1)")

	// The connection breaks when the first table has been written.
	s.exec(t, "BEGIN; LOCK b IN SHARE MODE")
	s.addFile(2)
	r.Until("the publisher waits for the lock", func() bool {
		return s.rows(t, "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE relation = 'b'::regclass AND NOT granted") != ""
	})
	s.want(t, "SELECT id FROM a", "1\n")
	s.exec(t, "COMMIT")
	r.Stop()

	// The run fails between the commit and its receipt.
	s.addFile(3)
	s.addFile(4)
	disarm := fault.Arm("slice.published", 1, func(string) error { return errors.New("injected") })
	defer disarm()
	s.start(blocks...).AwaitFailure("injected")
	r = s.start(blocks...)
	r.Await("in", 4)
	r.Stop()
	s.want(t, "SELECT id, a.tx = b.tx FROM a FULL JOIN b USING (id) ORDER BY id", "1\t\\N\n2\tt\n3\t\\N\n4\tt\n")
	if letters, err := os.ReadFile(filepath.Join(s.dir, "rejected.jsonl")); err != nil || strings.Count(string(letters), `"step":"b"`) != 1 {
		t.Errorf("want one dead letter of sink b, got %s, %v", letters, err)
	}
}
