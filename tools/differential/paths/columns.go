package paths

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/runink/runink/tools/differential/values"
)

// value is a value of a dataType. A nil value is null.
type value struct {
	Text  string   // of a scalar: a text that DuckDB casts to the value, or \x and hexadecimal digits for bytes
	Parts []*value // elements, members or entries
	// spelling replaces Text in a text file.
	spelling string
}

func (v *value) String() string {
	switch {
	case v == nil:
		return "NULL"
	case v.Parts != nil:
		return fmt.Sprint(v.Parts)
	}
	return strconv.Quote(cmp.Or(v.spelling, v.Text))
}

func compound(parts ...*value) *value { return &value{Parts: append([]*value{}, parts...)} }

// table has the columns id and v. Every input and every result has this form.
type table struct {
	Type *dataType // of v
	Rows []row
}

type row struct {
	ID int
	V  *value
}

// column is a type with values, of which the first two are ordinary.
type column struct {
	name       string
	typ        *dataType
	values     []*value
	spelled    bool     // a reader has to guess what the values mean
	undeclared bool     // a JSON file gives the values, but not their type
	inner      []column // those from which a nested column was generated
}

const ordinaryValues = 2

// listedColumns returns the types of package values with their edge values.
func listedColumns(db *oracle) ([]column, error) {
	var columns []column
	for _, t := range listedTypes {
		constants := each(t.Values, func(v values.Value) string { return v.DuckDB })
		result, err := db.table("SELECT 0 AS id, unnest([" + commas(constants) + "]) AS v")
		if err != nil {
			return nil, err
		}
		columns = append(columns, column{name: t.Name, typ: result.Type, values: each(result.Rows, func(r row) *value { return r.V })})
	}
	return columns, nil
}

// spelledColumns returns values as people and other programs write them in text files.
func spelledColumns() []column {
	spelled := func(name, typ string, pairs ...string) column {
		c := column{name: name, typ: parseType(typ), spelled: true}
		for pair := range slices.Chunk(pairs, 2) {
			c.values = append(c.values, &value{spelling: pair[0], Text: pair[1]})
		}
		return c
	}
	return []column{
		spelled("thousands_comma", "DOUBLE", "1,234.50", "1234.5", "20.25", "20.25", "3,000,000.75", "3000000.75"),
		spelled("thousands_point", "DOUBLE", "1.234,50", "1234.5", "20,25", "20.25"),
		spelled("decimal_comma", "DOUBLE", "1234,5", "1234.5", "20,25", "20.25"),
		spelled("bare_point", "DOUBLE", "10.5", "10.5", "9.", "9", ".5", "0.5", "+2.5", "2.5"),
		spelled("seventeen_digits", "DOUBLE", "9.5", "9.5", "10.5", "10.5", "0.10000000000000001", "0.1"),
		spelled("above_int64", "UBIGINT", "95", "95", "9223372036854775808", "9223372036854775808"),
		spelled("month_first", "DATE", "12/31/2023", "2023-12-31", "01/02/2024", "2024-01-02"),
		spelled("day_first", "DATE", "31.12.2023", "2023-12-31", "02.01.2024", "2024-01-02"),
		spelled("unpadded_date", "DATE", "2024-2-9", "2024-02-09", "2024-10-13", "2024-10-13"),
	}
}

// nullMember has a member whose values do not reveal its type.
func nullMember() column {
	return column{name: "null_member", typ: parseType("STRUCT(a VARCHAR, b BIGINT)"), values: []*value{
		compound(nil, &value{Text: "1"}), compound(nil, &value{Text: "2"}),
	}}
}

// longMember has a number that a float would round. Only the pipeline's cast gives it a type.
func longMember() column {
	return column{name: "long_member", typ: parseType("STRUCT(a DECIMAL(38,2))"), undeclared: true, values: []*value{
		compound(&value{Text: "0.10"}), compound(&value{Text: "12345678901234567.89"}),
	}}
}

func nestedColumn(t *dataType, values []*value, inner ...column) column {
	// Most stores exchange nested values as JSON, which has only one null.
	limits := store{fits: isNotJSONNull}
	values = filter(values, func(v *value) bool { return limits.holds(t, v) })
	return column{name: t.String(), typ: t, values: append(values, nil), inner: inner}
}

func isNotJSONNull(t *dataType, v *value) bool { return !t.is("json") || v.Text != "null" }

func listColumn(element column) column {
	lists := []*value{compound(element.values[:ordinaryValues]...)}
	for _, v := range element.values[1:] {
		lists = append(lists, compound(v))
	}
	lists = append(lists, compound(), compound(nil, element.values[1], element.values[0]))
	return nestedColumn(listOf(element.typ), lists, element)
}

func structColumn(a, b column) column {
	var structs []*value
	for i := range max(len(a.values), len(b.values)) {
		structs = append(structs, compound(a.values[i%len(a.values)], b.values[i%len(b.values)]))
	}
	structs = append(structs, compound(a.values[0], b.values[1]), compound(nil, nil))
	return nestedColumn(structOf([]string{"a", "b"}, a.typ, b.typ), structs, a, b)
}

func mapColumn(key, element column) column {
	keys := filter(key.values, func(v *value) bool { return v != nil })
	maps := []*value{compound(compound(keys[0], element.values[0]), compound(keys[1], element.values[1]))}
	for i, v := range element.values {
		maps = append(maps, compound(compound(keys[i%len(keys)], v)))
	}
	return nestedColumn(mapOf(key.typ, element.typ), append(maps, compound()), key, element)
}

// randomColumn nests listed columns up to a depth, and chooses some of their values.
func randomColumn(r *rand.Rand, listed []column, depth int) column {
	c := pick(r, listed)
	if depth > 0 {
		inner := randomColumn(r, listed, depth-1)
		switch r.IntN(5) {
		case 0, 1:
			c = listColumn(inner)
		case 2, 3:
			c = structColumn(inner, c)
		default:
			keys := filter(listed, func(c column) bool { return c.typ.is("text", "int32", "int64", "date", "uuid") })
			c = mapColumn(pick(r, keys), inner)
		}
	}
	chosen := slices.Clone(c.values[:ordinaryValues])
	for range 1 + r.IntN(8) {
		chosen = append(chosen, pick(r, c.values))
	}
	c.values = chosen
	return c
}

func pick[T any](r *rand.Rand, items []T) T { return items[r.IntN(len(items))] }
