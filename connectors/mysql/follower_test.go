package mysql

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/google/go-cmp/cmp"

	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/state"
	"github.com/runink/runink/pipeline/state/rowstore"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

// startLoggingServer starts a server that is configured for change data capture.
func startLoggingServer(t *testing.T, id int, options ...string) *testDB {
	t.Helper()
	options = append(options, fmt.Sprint("--server-id=", id), "--log-bin=log", "--binlog-format=ROW", "--binlog-row-metadata=FULL",
		"--log-slave-updates", "--sync-binlog=0", "--default-time-zone=+03:00", "--loose-gtid-mode=ON", "--loose-enforce-gtid-consistency=ON")
	s := &testDB{server: servers.StartMySQL(t, options...)}
	s.connect(t)
	return s
}

// either chooses by the server's flavour.
func (s *testDB) either(mariadb, mysql string) string {
	if s.server.MariaDB {
		return mariadb
	}
	return mysql
}

// session returns another connection to the server.
func (s *testDB) session(t *testing.T) *testDB {
	t.Helper()
	other := *s
	other.connect(t)
	t.Cleanup(other.admin.disconnect)
	return &other
}

// fresh empties the database, and runs statements in a new session.
func (s *testDB) fresh(t *testing.T, statements ...string) *testDB {
	t.Helper()
	s.exec(t, "DROP DATABASE shop", "CREATE DATABASE shop CHARACTER SET utf8mb4", "USE shop")
	other := s.session(t)
	other.exec(t, statements...)
	return other
}

func (s *testDB) strings(t *testing.T, query string) []string {
	t.Helper()
	values, err := s.admin.queryStrings(t.Context(), query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return values
}

// numbers returns a FROM clause whose column n runs from 0 to count-1. count is at most 100,000.
func numbers(count int) string {
	return fmt.Sprintf(`(WITH RECURSIVE d(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM d WHERE n < 319)
		SELECT a.n * 320 + b.n AS n FROM d a, d b WHERE a.n * 320 + b.n < %d) numbers`, count)
}

// follower reads a feed into the engine's row stores, and keeps the rows that they emit.
type follower struct {
	t        *testing.T
	db       *testDB
	endpoint connector.Endpoint
	tables   []*tableCopy
	stream   *connectortest.Stream
	position string
	// snapshots counts the times that the tables became consistent, and received counts changes.
	snapshots, received int
}

type tableCopy struct {
	name    string
	columns []string
	store   *rowstore.Store
	rows    map[string]int // CSV lines
}

// follow starts a feed of tables, each given as its name and the columns to read, separated by spaces.
func (s *testDB) follow(t *testing.T, tables ...string) *follower {
	f := s.newFollower(t, tables...)
	f.reconnect()
	return f
}

func (s *testDB) newFollower(t *testing.T, tables ...string) *follower {
	f := &follower{t: t, db: s, endpoint: s.endpoint()}
	for _, table := range tables {
		f.add(table)
	}
	return f
}

func (f *follower) add(table string) {
	words := strings.Fields(table)
	newIndex := func() *state.Table { return state.New(nil, 0, false) }
	store := rowstore.New(state.New(nil, 0, true), rowstore.Config{Operation: "op", Changelog: true, OnWithhold: func() {}, NewIndex: newIndex})
	f.tables = append(f.tables, &tableCopy{name: words[0], columns: words[1:], store: store, rows: map[string]int{}})
}

// reconnect must be called only after a piece with a position.
func (f *follower) reconnect() {
	if f.stream != nil {
		f.stream.Close()
	}
	from := wire.Stream{From: map[string]string{logSplit: f.position}}
	for i, c := range f.tables {
		e := f.endpoint
		e.Block, e.Follow, e.Options = fmt.Sprint("block", i), true, options("table="+c.name)
		encoded, err := json.Marshal(e)
		f.must(err)
		from.Tables = append(from.Tables, wire.Table{Endpoint: encoded, Wanted: c.columns, Cascades: true})
	}
	f.stream = connectortest.Follow(f.t, f.db.database, f.endpoint, from)
}

func (f *follower) must(err error) {
	if err != nil {
		f.t.Helper()
		f.t.Fatal(err)
	}
}

// step reads up to the next position, and returns it.
func (f *follower) step() position {
	f.t.Helper()
	for {
		head, data := f.stream.Next()
		if len(data) > 2*connector.PieceSize {
			f.t.Fatalf("a piece has %d bytes", len(data))
		}
		_, sections, err := head.CutSections([]byte(data))
		f.must(err)
		for i, section := range sections {
			c := f.tables[i]
			f.received += (*head.Sections)[i].Count
			c.store.Begin("", section)
			f.drain(c)
			if head.Consistent || head.AtEnd {
				c.store.Release()
				f.drain(c)
			}
		}
		if head.Consistent {
			f.snapshots++
		}
		if head.Position != "" {
			p, err := parsePosition(head.Position)
			f.must(err)
			f.position = head.Position
			return p
		}
	}
}

func (f *follower) drain(c *tableCopy) {
	for c.store.Busy() {
		lines, err := c.store.Next()
		f.must(err)
		for line := range strings.Lines(string(lines)) {
			var members map[string]json.RawMessage
			f.must(json.Unmarshal([]byte(line), &members))
			var csv []byte
			for i, name := range c.columns {
				csv = appendComma(csv, i)
				text := string(members[name])
				if text == "null" || text == "" {
					continue
				}
				if text == jsonl.NullDocument {
					text = "null"
				}
				if text[0] == '"' {
					f.must(json.Unmarshal(members[name], &text))
				}
				csv = appendText(csv, text)
			}
			if string(members["op"]) == `"insert"` {
				c.rows[string(csv)]++
			} else {
				c.rows[string(csv)]--
			}
			if c.rows[string(csv)] == 0 {
				delete(c.rows, string(csv))
			}
		}
	}
}

// catchUp reads everything that the server has logged.
func (f *follower) catchUp() {
	f.t.Helper()
	end, err := gomysql.ParseGTIDSet(f.db.either("mariadb", "mysql"), f.db.gtids(f.t))
	f.must(err)
	for p := f.step(); p.Withheld || !p.gtids.Contain(end); {
		p = f.step()
	}
}

func (s *testDB) gtids(t *testing.T) string {
	return s.strings(t, s.either("SELECT @@gtid_binlog_pos", "SELECT @@global.gtid_executed"))[0]
}

// verify catches up, and compares the copies with batch reads.
func (f *follower) verify() {
	f.t.Helper()
	f.catchUp()
	for _, c := range f.tables {
		_, batch, _ := strings.Cut(f.db.read(f.t, f.db.endpoint("query=SELECT "+strings.Join(c.columns, ", ")+" FROM "+c.name)), "\n")
		var copied strings.Builder
		for row, count := range c.rows {
			copied.WriteString(strings.Repeat(row+"\n", count))
		}
		want, got := slices.Sorted(strings.Lines(batch)), slices.Sorted(strings.Lines(copied.String()))
		if !slices.Equal(want, got) {
			f.t.Errorf("table %s has %d lines, and its copy %d:\n%.3000s", c.name, len(want), len(got), cmp.Diff(want, got))
		}
	}
}

// wantSnapshots fails the test if a snapshot has repaired what the log should have shown, or the other way round.
func (f *follower) wantSnapshots(want int) {
	f.t.Helper()
	if f.snapshots != want {
		f.t.Errorf("took %d snapshots, want %d", f.snapshots, want)
	}
}

func (f *follower) wantStop(cause string) {
	f.t.Helper()
	if e := f.stream.Failure(); !e.Permanent || e.Hint == "" || !strings.Contains(e.Error()+e.Hint, cause) {
		f.t.Errorf("stopped with %+v, want a permanent error with %q", *e, cause)
	}
}
