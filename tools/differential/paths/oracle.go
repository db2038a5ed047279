package paths

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/duckdb"
)

// oracle moves tables into and out of DuckDB.
type oracle struct {
	*duckdb.Session
	reprinted map[string]*string // by query, because thousands of rows may share a value
}

// literal returns an expression that DuckDB can cast to t.
func literal(t *dataType, v *value) string {
	if v == nil {
		return "NULL::" + t.SQL
	}
	var parts []string
	for i, part := range v.Parts {
		parts = append(parts, literal(t.part(i), part))
	}
	switch t.Kind {
	case "list":
		return "[" + commas(parts) + "]::" + t.SQL
	case "struct":
		return "row(" + commas(parts) + ")::" + t.SQL
	case "map":
		return "map_from_entries([" + commas(parts) + "]::" + t.part(0).SQL + "[])"
	case "binary":
		return "unhex('" + v.Text[len(`\x`):] + "')"
	}
	return duckdb.Quote(v.Text) + "::" + t.SQL
}

// selectRows returns a query that gives the table. A value is written once, because thousands of rows may share it.
func selectRows(t table) string {
	var literals, ids, positions []string
	position := map[*value]int{}
	for _, r := range t.Rows {
		if position[r.V] == 0 {
			literals = append(literals, literal(t.Type, r.V))
			position[r.V] = len(literals)
		}
		ids = append(ids, strconv.Itoa(r.ID))
		positions = append(positions, strconv.Itoa(position[r.V]))
	}
	return fmt.Sprintf("SELECT unnest('[%s]'::BIGINT[]) AS id, unnest(list_select([%s], '[%s]'::BIGINT[])) AS v", commas(ids), commas(literals), commas(positions))
}

// asValue returns an expression that gives the JSON form of the Go type value.
func asValue(t *dataType, x string) string {
	var field string
	switch t.Kind {
	case "list":
		field = fmt.Sprintf("Parts: list_transform(%s, lambda e: %s)", x, asValue(t.part(0), "e"))
	case "map":
		return asValue(listOf(t.part(0)), "map_entries("+x+")")
	case "struct":
		var members []string
		for i, name := range t.Fields {
			members = append(members, asValue(t.part(i), x+"["+duckdb.Quote(name)+"]"))
		}
		field = "Parts: [" + commas(members) + "]"
	case "binary":
		field = `Text: '\x' || lower(hex(` + x + "))"
	default:
		field = "Text: concat(" + x + "::VARCHAR)" // without concat, JSON would be embedded instead of quoted
	}
	return fmt.Sprintf("CASE WHEN %s IS NOT NULL THEN to_json({%s}) END", x, field)
}

// table runs a query that has the columns id and v.
func (db *oracle) table(query string) (table, error) {
	described, err := db.Query("DESCRIBE SELECT v FROM (" + query + ")")
	if err != nil {
		return table{}, err
	}
	t := table{Type: parseType(*described.Rows[0][1])}
	result, err := db.Query("SELECT id::BIGINT || ' ' || coalesce((" + asValue(t.Type, "v") + ")::VARCHAR, 'null') FROM (" + query + ")")
	if err != nil {
		return table{}, err
	}
	t.Rows, err = parseRows(result.Rows)
	return t, err
}

// parseRows parses cells that hold an id and the JSON of a value. Equal values are parsed once.
func parseRows(cells [][]*string) ([]row, error) {
	rows := make([]row, len(cells))
	parsed := map[string]*value{}
	for i, cell := range cells {
		if cell[0] == nil {
			return nil, errors.New("an id is null")
		}
		digits, text, _ := strings.Cut(*cell[0], " ")
		id, err := strconv.Atoi(digits)
		if err != nil {
			return nil, err
		}
		v, ok := parsed[text]
		if !ok {
			if err := json.Unmarshal([]byte(text), &v); err != nil {
				return nil, err
			}
			parsed[text] = v
		}
		rows[i] = row{id, v}
	}
	return rows, nil
}

// reprint returns DuckDB's own text for the text of a scalar, or nil if the text is invalid.
func (db *oracle) reprint(t *dataType, text string) (*string, error) {
	query := fmt.Sprintf("SELECT TRY_CAST(%s AS %s)::VARCHAR", duckdb.Quote(text), t.SQL)
	if printed, ok := db.reprinted[query]; ok {
		return printed, nil
	}
	result, err := db.Query(query)
	if err != nil {
		return nil, err
	}
	db.reprinted[query] = result.Rows[0][0]
	return db.reprinted[query], nil
}
