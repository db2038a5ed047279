package paths

import (
	"bytes"
	"cmp"
	"fmt"
	"html"
	"os"
	"strings"
)

// needsCast lists the types that a text file can give only as strings, which the pipeline then casts.
var needsCast = []string{"int128", "uuid"}

// isEvident reports whether a reader can infer the type from text.
func isEvident(t *dataType) bool {
	return !t.has(needsCast...) && !t.has("interval", "uint64", "float32", "decimal", "json", "timestamp_ns", "binary", "enum", "map")
}

// declaration returns the name for types= of a type that is not evident, or "".
func declaration(t *dataType) string {
	switch {
	case t.is(needsCast...):
		return "string"
	case t.is("uint64", "float32", "json", "interval"):
		return t.Name
	case t.is("decimal"):
		_, scale, _ := strings.Cut(t.SQL, ",")
		return "decimal(38," + scale
	}
	return ""
}

func textExpresses(t *dataType) bool { return isEvident(t) || declaration(t) != "" }

func flatTextExpresses(t *dataType) bool { return !t.nested() && textExpresses(t) }

func fitsJSON(t *dataType, v *value) bool {
	return isFinite(t, v) && isNotJSONNull(t, v) && isWithinDay(t, v)
}

// fitsUnquoted is for formats in which white space around a value has no meaning.
func fitsUnquoted(t *dataType, v *value) bool {
	return fitsJSON(t, v) && v.Text != "" && v.Text == strings.TrimSpace(v.Text)
}

func cell(t *dataType, v *value) string {
	switch {
	case v == nil:
		return ""
	case t.nested():
		return toJSON(t, v)
	}
	return cmp.Or(v.spelling, v.Text)
}

// layout is the frame around the records of a text file.
type layout struct{ extension, options, header, separator, footer string }

// write writes the input file, and returns the arguments of @source.
func (l layout) write(e *env, records []string) (string, error) {
	name := "in." + l.extension
	return `"file://` + name + `"` + l.options, e.writeFile(name, l.header+strings.Join(records, l.separator+"\n")+"\n"+l.footer)
}

func (l layout) writer(record func(*dataType, row) string) func(*env, table) (string, error) {
	return func(e *env, t table) (string, error) {
		return l.write(e, each(t.Rows, func(r row) string { return record(t.Type, r) }))
	}
}

var csv = delimited("csv", ",")

func delimited(name, delimiter string) *store {
	return &store{
		name: name, file: true, untyped: true, fits: fitsJSON, expresses: textExpresses,
		write: layout{extension: name, header: "id" + delimiter + "v\n"}.writer(func(t *dataType, r row) string {
			text := cell(t, r.V)
			if r.V != nil && t.is("text") || strings.ContainsAny(text, delimiter+`"`) {
				text = `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
			}
			return fmt.Sprint(r.ID, delimiter, text)
		}),
		read: func(e *env, t *dataType) (table, error) {
			cells, err := e.db.table(fmt.Sprintf(`FROM read_csv('out.%s', delim = '%s', auto_detect = false, header = true, quote = '"', escape = '"', new_line = '\n',
				allow_quoted_nulls = false, max_line_size = 200000, buffer_size = 400000, columns = {id: 'BIGINT', v: 'VARCHAR'})`, name, delimiter))
			if err != nil {
				return table{}, err
			}
			return parseCells(t, cells.Rows)
		},
	}
}

// parseCells gives texts a type. Nested values are JSON.
func parseCells(t *dataType, rows []row) (table, error) {
	for i, r := range rows {
		if r.V == nil || !t.nested() {
			continue
		}
		v, err := fromJSON(t, []byte(r.V.Text))
		if err != nil {
			return table{}, fmt.Errorf("%v: %w", r.V, err)
		}
		rows[i].V = v
	}
	return table{t, rows}, nil
}

func jsonRecord(t *dataType, r row) string {
	return fmt.Sprintf(`{"id":%d,"v":%s}`, r.ID, toJSON(t, r.V))
}

var jsonLines = &store{
	name: "jsonl", file: true, untyped: true, fits: fitsJSON, expresses: textExpresses,
	write: layout{extension: "jsonl"}.writer(jsonRecord),
	read: func(e *env, t *dataType) (table, error) {
		lines, err := os.ReadFile(e.path("out.jsonl"))
		if err != nil {
			return table{}, err
		}
		return tableFromJSON(t, fmt.Appendf(nil, "[%s]", bytes.ReplaceAll(bytes.TrimSpace(lines), []byte("\n"), []byte(","))))
	},
}

var jsonArray = &store{
	name: "json", file: true, untyped: true, fits: fitsJSON, expresses: textExpresses,
	write: layout{extension: "json", header: "[", separator: ",", footer: "]"}.writer(jsonRecord),
	read: func(e *env, t *dataType) (table, error) {
		array, err := os.ReadFile(e.path("out.json"))
		if err != nil {
			return table{}, err
		}
		return tableFromJSON(t, array)
	},
}

var fixedWidth = &store{
	name: "fixed", file: true, untyped: true, readOnly: true, fits: fitsUnquoted, expresses: flatTextExpresses,
	write: layout{extension: "fixed", options: ", format=fixed, widths=[8, 60]", header: "id      v\n"}.writer(func(t *dataType, r row) string {
		return fmt.Sprintf("%-8d%-60s", r.ID, cell(t, r.V))
	}),
}

var xmlLayout = layout{extension: "xml", options: ", element=r", header: "<rows>\n", footer: "</rows>\n"}

var xmlFile = &store{
	name: "xml", file: true, untyped: true, readOnly: true, fits: fitsUnquoted, expresses: flatTextExpresses,
	substitutes: map[string]string{"json": ""},
	write: xmlLayout.writer(func(t *dataType, r row) string {
		return fmt.Sprintf("<r><id>%d</id><v>%s</v></r>", r.ID, html.EscapeString(cell(t, r.V)))
	}),
}
