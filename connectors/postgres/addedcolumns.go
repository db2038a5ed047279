package postgres

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/sdk/connector"
)

// The columns of a running pipeline are fixed. With added_columns=, a source puts the columns that its table gains into
// one JSON column, the carrier, and a sink with the same option unpacks it:
//
//	{"note": {"type": "text", "default": "none", "value": "fragile"}}
//
// Each row describes its columns, so the sink needs no access to the source, and a publication can be repeated.

// addedColumn is a column that a source sends in the carrier.
type addedColumn struct {
	name  string
	start []byte // its member of the carrier, up to the value
	value cdcrow.Member
}

// constantDefault matches the constants that pg_get_expr prints. Other defaults are not copied, because a sink must
// not run code that it finds in rows.
var constantDefault = regexp.MustCompile(`^(?:'((?:[^']|'')*)'::[^':]+|([\d.]+|true|false))$`)

func newAddedColumn(a *attribute, expression string) addedColumn {
	start := rawjson.AppendString(append(rawjson.AppendString(nil, a.Name), `:{"type":`...), a.SQL)
	if m := constantDefault.FindStringSubmatch(expression); m != nil && !a.Generated {
		start = rawjson.AppendString(append(start, `,"default":`...), strings.ReplaceAll(m[1], "''", "'")+m[2])
	}
	return addedColumn{a.Name, start, cdcrow.NewMember("value", "string")}
}

func appendAddedColumns(b []byte, columns []addedColumn, row tuple, slots []int) []byte {
	b = append(b, '{')
	for i, x := range columns {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(x.value.Append(append(b, x.start...), row[slots[i]]), '}')
	}
	return append(b, '}')
}

func errCarrierExists(name string) error {
	return connector.InvalidField(optionAddedColumns, "choose another name", "the table already has a column named %s", name)
}

// carriedColumn is a column as the rows of a publication describe it.
type carriedColumn struct {
	name    string
	Type    string  `json:"type"`
	Default *string `json:"default"`
}

// addCarriedColumns sets writer.carried, and adds the columns that the table lacks.
func (w *tableWrite) addCarriedColumns(ctx context.Context) (err error) {
	w.carried = nil
	at := slices.IndexFunc(w.columns, func(x sinkColumn) bool { return x.carrier })
	if at < 0 {
		return nil
	}
	carrier := &w.columns[at]
	carrier.checks = ""
	var columns []carriedColumn
	for i := range w.Parts {
		if columns, err = appendCarriedColumns(columns, w.Parts[i].Reader(ctx), at); err != nil {
			return err
		}
	}
	for _, x := range columns {
		if columnType(w.columns, x.name) != "" {
			return connector.Invalid("rename the pipeline's column", "the source has added column %s, which the rows already have", x.name)
		}
		typ, err := w.typeOf(ctx, x.name)
		if errors.Is(err, pgx.ErrNoRows) {
			typ, err = w.addColumn(ctx, x)
		}
		if err != nil {
			return explain(err, "add column %s", x.name)
		}
		text := quote(carrier.name) + " -> " + quoteLiteral(x.name) + " ->> 'value'"
		if typ.unrounded != "" && !w.endpoint.rounds {
			carrier.checks += roundingCheck(x.name, fitsType(text, typ.unrounded, typ.declared))
		}
		w.carried = append(w.carried, sinkColumn{name: x.name, typeName: typ.base, unpacked: "(runink_staged." + text + ")::" + typ.base})
	}
	return nil
}

// appendCarriedColumns appends the new columns that a CSV file describes in its field at.
func appendCarriedColumns(columns []carriedColumn, part io.Reader, at int) ([]carriedColumn, error) {
	rows, seen := csv.NewReader(part), map[string]bool{}
	rows.ReuseRecord = true
	for isHeader := true; ; isHeader = false {
		fields, err := rows.Read()
		if errors.Is(err, io.EOF) {
			return columns, nil
		} else if err != nil {
			return nil, err
		}
		if isHeader || fields[at] == "" {
			continue
		}
		isObject := rawjson.Members([]byte(fields[at]), func(name, value []byte) bool {
			if seen[string(name)] {
				return true
			}
			var x carriedColumn
			err = errors.Join(json.Unmarshal(name, &x.name), json.Unmarshal(value, &x))
			seen[string(name)] = true
			if !slices.ContainsFunc(columns, func(o carriedColumn) bool { return o.name == x.name }) {
				columns = append(columns, x)
			}
			return err == nil
		})
		if !isObject || err != nil {
			return nil, connector.InvalidField(optionAddedColumns, "pass the source's column on unchanged", "a value does not describe added columns")
		}
	}
}

// carriedType is the type that a carried column has in the sink's table.
type carriedType struct {
	declared  string
	base      string // without the length, because a cast to that length would cut values short
	unrounded string // see unroundedType
}

func (w *writer) typeOf(ctx context.Context, column string) (t carriedType, err error) {
	err = w.conn.QueryRow(ctx, "SELECT format_type(atttypid, atttypmod), format_type(atttypid, -1), "+unroundedType+
		" FROM pg_attribute a WHERE attrelid = $1 AND attname = $2 AND attnum > 0", w.table.oid, column).Scan(&t.declared, &t.base, &t.unrounded)
	return t, err
}

func (w *writer) addColumn(ctx context.Context, x carriedColumn) (carriedType, error) {
	// The cast accepts nothing but a type. A comment may follow it, so the type ends its statement.
	if _, err := w.conn.Exec(ctx, "SELECT $1::text::regtype", x.Type); err != nil {
		return carriedType{}, err
	}
	alter := "ALTER TABLE " + w.table.name()
	if _, err := w.conn.Exec(ctx, alter+" ADD COLUMN "+quote(x.name)+" "+x.Type); err != nil {
		return carriedType{}, err
	}
	if x.Default != nil {
		if _, err := w.conn.Exec(ctx, alter+" ALTER COLUMN "+quote(x.name)+" SET DEFAULT "+quoteLiteral(*x.Default)); err != nil {
			return carriedType{}, err
		}
	}
	return w.typeOf(ctx, x.name)
}
