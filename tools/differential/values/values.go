// Package values lists the types that the generators test, with their edge values as SQL for DuckDB and PostgreSQL.
// It also compares values. It does not import the code that the generators test.
package values

import "github.com/runink/runink/tools/duckdb"

// Type is a type and its edge values.
type Type struct {
	Name     string // unique, and valid in a file name
	Kind     string // the family, such as "integer" or "list"
	DuckDB   string // as typeof prints it
	Postgres string // empty if PostgreSQL has no such type
	// Values starts with two different ordinary values, and ends with null.
	Values []Value
}

// Value is a constant expression that has exactly its Type.
type Value struct {
	DuckDB   string
	Postgres string // empty if PostgreSQL has no such type
}

// PostgresSetup creates the types that PostgreSQL knows only by name.
const PostgresSetup = `CREATE TYPE priority AS ENUM ('low', 'medium', 'high');
CREATE TYPE item AS (a integer, b text);
CREATE TYPE basket AS (a integer[], b date)`

// withTexts adds values that both databases parse from the same text.
func (t Type) withTexts(texts ...string) Type {
	var values []Value
	for _, text := range texts {
		values = append(values, Value{duckdb.Quote(text), duckdb.Quote(text)})
	}
	return t.with(values)
}

// with casts the values and a null to the type, and adds them.
func (t Type) with(values []Value) Type {
	for _, v := range append(values, Value{"NULL", "NULL"}) {
		typed := Value{DuckDB: "CAST(" + v.DuckDB + " AS " + t.DuckDB + ")"}
		if t.Postgres != "" {
			typed.Postgres = "CAST(" + v.Postgres + " AS " + t.Postgres + ")"
		}
		t.Values = append(t.Values, typed)
	}
	return t
}

// withLists adds lists that are written in brackets.
func (t Type) withLists(lists ...string) Type {
	var values []Value
	for _, list := range lists {
		values = append(values, Value{list, "ARRAY" + list})
	}
	return t.with(values)
}
