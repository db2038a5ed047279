package postgres

import (
	"bufio"
	"context"
	"errors"
	"io"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// rowEncoder encodes the rows of a change data capture source as JSON objects. Values have the same text as in the
// CSV of a batch run.
type rowEncoder struct {
	columns []sourceColumn
	members []cdcrow.Member
	carrier *cdcrow.Member // holds the added columns; nil without added_columns=
	added   []addedColumn
	carried []byte // scratch space
	// escapes is true if the engine understands jsonl.NullDocument.
	escapes bool
}

func newRowEncoder(columns []sourceColumn, carrier string, added []addedColumn) rowEncoder {
	e := rowEncoder{columns: columns, added: added}
	for _, x := range columns {
		e.members = append(e.members, cdcrow.NewMember(x.name, x.typ.engineType(x.modifier)))
	}
	if carrier != "" {
		e.carrier = new(cdcrow.NewMember(carrier, "json"))
	}
	return e
}

// names returns the columns whose values appendRow takes.
func (e *rowEncoder) names() (names []string) {
	for _, x := range e.columns {
		names = append(names, x.name)
	}
	for _, x := range e.added {
		names = append(names, x.name)
	}
	return names
}

// digest changes whenever equal values would be encoded differently. It hashes a row in which every value is 10.
func (e *rowEncoder) digest() string {
	parts := []string{string(e.appendRow(nil, tuple{[]byte("10")}, make([]int, len(e.names()))))}
	for _, x := range e.columns {
		if x.expr == exactExpr(x.name) {
			parts = append(parts, x.name)
		}
	}
	return digest(parts)
}

var jsonTrue, jsonFalse = []byte("true"), []byte("false")

// appendRow appends a JSON object to b, without the omitted values. slots holds the index in row of each of names.
func (e *rowEncoder) appendRow(b []byte, row tuple, slots []int) []byte {
	b = append(b, '{')
	for i := range e.members {
		switch v := row[slots[i]]; {
		case isOmitted(v):
		case e.escapes && (e.columns[i].typ.name == "jsonb" || e.columns[i].typ.name == "json"):
			b = e.members[i].Append(b, jsonl.EscapeDocument(v))
		case len(v) != 1 || e.columns[i].typ.name != "bool":
			b = e.members[i].Append(b, v)
		case v[0] == 't': // Booleans are too common to have the server convert them.
			b = e.members[i].Append(b, jsonTrue)
		default:
			b = e.members[i].Append(b, jsonFalse)
		}
	}
	if slots = slots[len(e.members):]; e.carrier != nil && row.countOmitted(slots) == 0 {
		e.carried = appendAddedColumns(e.carried[:0], e.added, row, slots)
		b = e.carrier.Append(b, e.carried)
	}
	return append(b, '}')
}

// firstSlots returns the numbers from 0 to n-1.
func firstSlots(n int) []int {
	slots := make([]int, n)
	for i := range slots {
		slots[i] = i
	}
	return slots
}

// writeLines writes the rows of a query as inserts, for the compiler's sample.
func writeLines(ctx context.Context, c *pgx.Conn, query string, encoder rowEncoder, w io.Writer) error {
	out, slots := bufio.NewWriter(w), firstSlots(len(encoder.columns))
	var object []byte
	if err := forEachRow(ctx, c, query, func(values [][]byte) error {
		object = encoder.appendRow(object[:0], values, slots)
		_, err := out.Write(cdcrow.AppendLine(out.AvailableBuffer(), object, opInsert))
		return err
	}); err != nil {
		return err
	}
	return out.Flush()
}

// forEachRow runs a query and passes the text of each row's values to use, which must not retain them.
func forEachRow(ctx context.Context, c *pgx.Conn, query string, use func(values [][]byte) error, parameters ...[]byte) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rows := c.PgConn().ExecParams(ctx, query, parameters, nil, nil, nil)
	for rows.NextRow() {
		if err := use(rows.Values()); err != nil {
			cancel() // otherwise Close would read all remaining rows
			_, closeErr := rows.Close()
			return errors.Join(err, closeErr)
		}
	}
	_, err := rows.Close()
	return err
}
