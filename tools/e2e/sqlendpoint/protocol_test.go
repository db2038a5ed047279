//go:build cluster

package sqlendpoint

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/tools/testenv"
)

// sessionStatements are valid, because PostgreSQL reports an unknown name at Parse, and the endpoint only later.
var sessionStatements = []string{
	"", "SELECT id FROM orders ORDER BY id", "SELECT id, item FROM orders WHERE id < 3 ORDER BY id", "SELECT 1 / (id - id) FROM orders",
	"BEGIN", "BEGIN", "BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT a", "SAVEPOINT b", "RELEASE a", "ROLLBACK TO a", "ROLLBACK TO b",
	"SET application_name = 'x'", "SET application_name = 'y'", "SET LOCAL application_name = 'z'", "RESET ALL", "SHOW application_name",
	"DECLARE c CURSOR FOR SELECT id FROM orders ORDER BY id", "DECLARE h CURSOR WITH HOLD FOR SELECT id FROM orders ORDER BY id",
	"FETCH 3 FROM c", "FETCH h", "MOVE 1 IN c", "CLOSE c", "CLOSE h", "DEALLOCATE s", "DEALLOCATE ALL",
	"COPY (SELECT id, item FROM orders ORDER BY id) TO STDOUT (FORMAT binary)", "DELETE FROM orders",
}

// randomRound returns messages after which a server sends one ReadyForQuery.
func randomRound(r *rand.Rand) (messages []pgproto3.FrontendMessage) {
	pick := func(texts ...string) string { return texts[r.IntN(len(texts))] }
	if r.IntN(2) == 0 {
		return []pgproto3.FrontendMessage{&pgproto3.Query{String: pick(sessionStatements...) + pick("", ";"+pick(sessionStatements...))}}
	}
	statement, portal := pick("", "", "s"), pick("", "", "p")
	for _, m := range []pgproto3.FrontendMessage{
		&pgproto3.Parse{Name: statement, Query: pick(sessionStatements...)},
		&pgproto3.Describe{ObjectType: 'S', Name: statement},
		&pgproto3.Bind{PreparedStatement: statement, DestinationPortal: portal, ResultFormatCodes: []int16{int16(r.IntN(2))}},
		&pgproto3.Describe{ObjectType: 'P', Name: portal},
		&pgproto3.Execute{Portal: portal, MaxRows: uint32(r.IntN(3) * 2)},
		&pgproto3.Close{ObjectType: 'S', Name: pick("s", "none")},
	} {
		// PostgreSQL keeps the unnamed portal of a simple query that has failed.
		if _, isBind := m.(*pgproto3.Bind); r.IntN(6) > 0 || isBind && portal == "" {
			messages = append(messages, m)
		}
	}
	return append(messages, &pgproto3.Sync{})
}

// exchange returns the responses, without the texts of errors and the origins of columns.
func exchange(t *testing.T, conn *pgconn.PgConn, messages []pgproto3.FrontendMessage) (responses []string) {
	t.Helper()
	for _, m := range messages {
		conn.Frontend().Send(m)
	}
	check(t, conn.Frontend().Flush())
	for {
		message, err := conn.Frontend().Receive()
		check(t, err)
		switch m := message.(type) {
		case *pgproto3.NoticeResponse:
			continue
		case *pgproto3.ErrorResponse:
			message = &pgproto3.ErrorResponse{Code: m.Code}
		case *pgproto3.RowDescription:
			for i := range m.Fields {
				m.Fields[i].TableOID = 0
				m.Fields[i].TableAttributeNumber = 0
			}
		}
		data, err := message.Encode(nil)
		check(t, err)
		responses = append(responses, fmt.Sprintf("%c %q", data[0], data[5:]))
		if _, ok := message.(*pgproto3.ReadyForQuery); ok {
			return responses
		}
	}
}

// TestRandomSessions compares the responses to random messages. RUNINK_SEED is the first seed, and RUNINK_SESSIONS their number.
//
//test:covers cmd/runink/sqlendpoint pipeline/sql/syntax
func TestRandomSessions(t *testing.T) {
	ours, theirs := withPostgres(t)
	first := testenv.Uint(t, "RUNINK_SEED", 1)
	for seed := first; seed < first+testenv.Uint(t, "RUNINK_SESSIONS", 60); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			endpoint, postgres := ours.connect(t), theirs.connect(t)
			var history strings.Builder
			for range 25 {
				messages := randomRound(r)
				for _, m := range messages {
					fmt.Fprintf(&history, "%T%v ", m, m)
				}
				got, want := exchange(t, endpoint, messages), exchange(t, postgres, messages)
				if !slices.Equal(got, want) {
					t.Fatalf("%s\n got %s\nwant %s", strings.ReplaceAll(history.String(), "*pgproto3.", ""), got, want)
				}
				fmt.Fprintln(&history, "→", want[len(want)-1])
			}
		})
	}
}

// TestValuesInBothFormats compares the bytes of results, and sends each value back as a parameter.
//
//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd/worker pipeline/sql/pgcatalog internal/types
func TestValuesInBothFormats(t *testing.T) {
	ours, theirs := withPostgres(t)
	endpoint, postgres := ours.connect(t), theirs.connect(t)
	for value := range strings.SplitSeq(`true; NULL::int; ''::text; ''::bytea; '\x00ff'::bytea; 'é\''x'::text; (-32768)::int2; 2147483647;
		(-9223372036854775807)::int8; 0.1::float4; 1e-7::float8; '-Infinity'::float8; 0::numeric(5, 2); 10000::numeric(9, 0);
		(-0.0001)::numeric(9, 6); 1234567890123456789012345678.9012345678::numeric(38, 10); 100000000.10::numeric(12, 2);
		'0001-01-01'::date; '9999-12-31'::date; 'infinity'::date; '00:00:00.000001'::time; '23:59:59.999999'::time; '1969-12-31 23:59:59.5'::timestamp;
		'-infinity'::timestamp; '2026-03-29 02:30:00+02'::timestamptz; '1 year 2 months -3 days 04:05:06.7'::interval; '-1 month'::interval;
		'00:00:00'::interval; '-00:00:00.5'::interval; '100 hours'::interval; '8c6f1f0e-6f4b-4a53-9d4e-0a1b2c3d4e5f'::uuid; '{"a":[1,null]}'::json;
		ARRAY[1, NULL]::int4[]; ARRAY[]::int8[]; ARRAY['', 'NULL', NULL, 'a"\,{']::text[]; ARRAY[1.5]::float8[]; ARRAY[true, false];
		ARRAY['2026-03-01']::date[]; ARRAY['2026-03-01 10:00:00']::timestamp[]`, ";") {
		for format := range int16(2) {
			compare := func(text string, params [][]byte, types []uint32) *pgconn.Result {
				formats := []int16{format}
				got := endpoint.ExecParams(t.Context(), text, params, types, formats, formats).Read()
				want := postgres.ExecParams(t.Context(), text, params, types, formats, formats).Read()
				check(t, want.Err)
				if got.Err != nil {
					t.Errorf("%s for %s in format %d: %v", text, value, format, got.Err)
				} else if a, b := describeResult(got), describeResult(want); a != b {
					t.Errorf("%s for %s in format %d = %s, want %s", text, value, format, a, b)
				}
				return want
			}
			want := compare("SELECT "+value, nil, nil)
			compare("SELECT $1", want.Rows[0], []uint32{want.FieldDescriptions[0].DataTypeOID})
		}
	}
}

func describeResult(r *pgconn.Result) string {
	f := r.FieldDescriptions[0]
	return fmt.Sprintf("%s of type %d: %q, null: %t", f.Name, f.DataTypeOID, r.Rows, r.Rows[0][0] == nil)
}

//test:covers cmd/runink/sqlendpoint
func TestPreparedStatementFollowsItsTable(t *testing.T) {
	s := newSite(t)
	s.write("t", "SELECT 1 AS n")
	conn := s.as("viewer").connect(t)
	_, err := conn.Prepare(t.Context(), "s", "SELECT n FROM t WHERE n > $1 LIMIT $2", nil)
	check(t, err)
	execute := func() *pgconn.Result {
		return conn.ExecPrepared(t.Context(), "s", [][]byte{[]byte("0"), []byte("5")}, nil, nil).Read()
	}
	s.write("t", "SELECT 2 AS n")
	if r := execute(); r.Err != nil || fmt.Sprintf("%s", r.Rows) != "[[2]]" {
		t.Errorf("got %s, %v; want the new row", r.Rows, r.Err)
	}
	s.write("t", "SELECT 2.5 AS n") // The client would decode it as an integer.
	if r := execute(); codeOf(r.Err) != "0A000" {
		t.Errorf("got %s, %v; want SQLSTATE 0A000", r.Rows, r.Err)
	}
}
