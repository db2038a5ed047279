package syntax

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

var statements = map[string]string{
	" ; -- nothing": "",
	"SELECT 1; select 'a''b', $2 -- secret\n FROM a.b, (TABLE c) t": `QueryText{SELECT 1 0 SELECT ? [] 0} ` +
		"QueryText{select 'a''b', $2 -- secret\n FROM a.b, (TABLE c) t 10 select ?, $2 FROM a.b, (TABLE c) t [[a b] [c]] 2}",
	"SELECT $$x$$, E'y', 0x1F, -1.5e3":                                  "QueryText{SELECT $$x$$, E'y', 0x1F, -1.5e3 0 SELECT ?, ?, ?, -? [] 0}",
	"BEGIN WORK ISOLATION LEVEL READ COMMITTED, READ ONLY; END; ABORT":  "Transaction{begin } Transaction{commit } Transaction{rollback }",
	`SAVEPOINT "A"; ROLLBACK TO SAVEPOINT a; RELEASE a`:                 "Transaction{savepoint A} Transaction{rollback to a} Transaction{release a}",
	"SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY":              "Transaction{set }",
	`SET LOCAL search_path TO a, "B", 'c'; SET TIME ZONE DEFAULT`:       "Set{search_path [a B c] true false} Set{timezone [] false false}",
	`SET "DateStyle" = -1; RESET ALL; SHOW TRANSACTION ISOLATION LEVEL`: "Set{datestyle [-1] false false} Set{all [] false true} Show{transaction_isolation}",
	"FETCH c; FETCH FORWARD ALL FROM c; MOVE 3 IN c":                    "Fetch{c 1 false} Fetch{c 0 false} Fetch{c 3 true}",
	"CLOSE c; DEALLOCATE PREPARE ALL; DISCARD ALL":                      "Release{close c} Release{deallocate } Release{discard }",
	"DELETE FROM t WHERE a = ';'; COPY t FROM STDIN":                    "Write{DELETE} Write{COPY FROM}",
	"COPY a.t (x, y) TO STDOUT CSV HEADER":                              "SELECT x, y FROM a.t map[format:csv header:true]",
	"COPY (SELECT 1) TO STDOUT (FORMAT binary)":                         "SELECT 1 map[format:binary]",

	"SELECT 1; SELECT FROM WHERE":                `22: syntax error at or near "WHERE"`,
	"SHOW a b":                                   `7: syntax error at or near "b"`,
	"COPY t TO PROGRAM 'ls'":                     "10: COPY to a file or a program is not supported",
	"BEGIN ISOLATION LEVEL REPEATABLE READ":      "22: REPEATABLE READ is not supported",
	"FETCH FORWARD 0 FROM c":                     "6: this direction is not supported",
	"DECLARE c SCROLL CURSOR FOR SELECT 1":       "10: SCROLL is not supported",
	"WITH d AS (DELETE FROM t) SELECT 1 FROM d;": "11: a statement that is not a query is not supported",
}

func TestParseStatements(t *testing.T) {
	for text, want := range statements {
		all, err := ParseStatements(text)
		var got []string
		for _, s := range all {
			if c, ok := s.(*Copy); ok {
				got = append(got, fmt.Sprint(c.Query.Text, " ", c.Options))
			} else {
				got = append(got, strings.TrimPrefix(fmt.Sprintf("%T", s), "*syntax.")+fmt.Sprint(s)[1:])
			}
		}
		if e, ok := errors.AsType[*Error](err); ok {
			got = []string{fmt.Sprintf("%d: %s", e.Offset, e.Message)}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s\n got %s\nwant %s", text, strings.Join(got, " "), want)
		}
	}
}

func FuzzParseStatements(f *testing.F) {
	for text := range statements {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all, err := ParseStatements(text)
		if e, ok := errors.AsType[*Error](err); err != nil && (!ok || e.Offset > len(text)) {
			t.Errorf("got %#v", err)
		}
		for _, s := range all {
			if q, ok := s.(*QueryText); ok && !strings.HasPrefix(text[q.Offset:], q.Text) {
				t.Errorf("%q is not at offset %d", q.Text, q.Offset)
			}
		}
	})
}
