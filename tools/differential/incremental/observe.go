package incremental

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
)

// The sinks are observed through logical decoding. Polling would miss states, and triggers would change how they are written.
const (
	startObserving = "SELECT pg_create_logical_replication_slot('observer', 'pgoutput')"
	readObserved   = "SELECT data FROM pg_logical_slot_get_binary_changes('observer', NULL, NULL, 'proto_version', '1', 'publication_names', 'observed')"
)

func (t trial) createSinks() string {
	statements, names := []string{"CREATE SCHEMA sinks"}, []string{}
	for _, q := range t.sinks() {
		statements, names = append(statements, q.createSink()), append(names, "sinks."+q.name)
	}
	return script(append(statements, "CREATE PUBLICATION observed FOR TABLE "+list(names)))
}

// multiset counts the copies of each row. It has no zero counts.
type multiset map[string]int

// add adds n copies of a row, whose values are in PostgreSQL's text format, or nil for null.
func (m multiset) add(columns []string, values [][]byte, n int) {
	var row []byte
	for i, column := range columns {
		value := "null"
		if values[i] != nil {
			value = "'" + string(values[i]) + "'"
		}
		if column == "f" {
			if f, err := strconv.ParseFloat(string(values[i]), 64); err == nil {
				// The irrational factor moves short fractions away from the points where rounding changes direction.
				value = strconv.FormatFloat(f*(1+math.Pi*1e-11), 'g', 7, 64)
			}
		}
		row = append(row, " "+column+"="+value...)
	}
	if m[string(row)] += n; m[string(row)] == 0 {
		delete(m, string(row))
	}
}

// sink is the result that a query's table represents.
type sink struct {
	query
	rows multiset
	last [][]byte // the row that was written last
}

// tupleValues returns the values of a tuple. Unchanged large values come from old.
func tupleValues(tuple *pglogrepl.TupleData, old [][]byte) [][]byte {
	values := make([][]byte, len(tuple.Columns))
	for i, c := range tuple.Columns {
		switch c.DataType {
		case pglogrepl.TupleDataTypeToast:
			values[i] = old[i]
		case pglogrepl.TupleDataTypeText:
			values[i] = append([]byte{}, c.Data...)
		}
	}
	return values
}

// apply replaces a row of the table. Either tuple may be nil.
func (s *sink) apply(before, after *pglogrepl.TupleData) error {
	var old [][]byte
	if before != nil {
		old = tupleValues(before, nil)
		s.rows.add(s.columns, old, -1)
	}
	if after == nil {
		return nil
	}
	s.last = tupleValues(after, old)
	switch op := string(s.last[len(s.last)-1]); {
	case s.key != nil || op == "insert":
		s.rows.add(s.columns, s.last, 1)
	case op == "delete":
		s.rows.add(s.columns, s.last, -1)
	default:
		return fmt.Errorf("sink %s received the operation %q", s.name, op)
	}
	return nil
}

// route returns the query that a row of sharedSink belongs to, and reduces the row to that query's columns and op.
func route(row *pglogrepl.TupleData, sinks map[string]*sink) *sink {
	names, values := columnNames(), row.Columns
	s := sinks[string(values[len(names)].Data)]
	row.Columns = nil
	for _, column := range s.columns {
		row.Columns = append(row.Columns, values[slices.Index(names, column)])
	}
	row.Columns = append(row.Columns, values[len(values)-1])
	return s
}

// eachState calls visit with the sinks, by name, after each transaction that changed any of them.
func eachState(ctx context.Context, db *pgx.Conn, t trial, visit func(map[string]*sink) error) error {
	rows, err := db.Query(ctx, readObserved)
	if err != nil {
		return err
	}
	messages, err := pgx.CollectRows(rows, pgx.RowTo[[]byte])
	if err != nil {
		return err
	}
	byName, byID := map[string]*sink{}, map[uint32]*sink{}
	for _, q := range append(t.sinks(), t.queries...) {
		byName[q.name] = &sink{query: q, rows: multiset{}}
	}
	for _, data := range messages {
		message, err := pglogrepl.Parse(data)
		switch m := message.(type) {
		case *pglogrepl.RelationMessage:
			byID[m.RelationID] = byName[m.RelationName]
		case *pglogrepl.InsertMessage:
			s := byID[m.RelationID]
			if s.name == sharedSink {
				s = route(m.Tuple, byName)
			}
			err = s.apply(nil, m.Tuple)
		case *pglogrepl.UpdateMessage:
			err = byID[m.RelationID].apply(m.OldTuple, m.NewTuple)
		case *pglogrepl.DeleteMessage:
			err = byID[m.RelationID].apply(m.OldTuple, nil)
		case *pglogrepl.TruncateMessage:
			for _, id := range m.RelationIDs {
				clear(byID[id].rows)
			}
		case *pglogrepl.CommitMessage:
			err = visit(byName)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
