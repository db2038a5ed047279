package paths

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/values"
)

// dataType is a type as a tree. The exported fields are sent to the Python peers.
type dataType struct {
	Name     string      // of a scalar, as in package values; otherwise the same as Kind
	Kind     string      // as in package values
	SQL      string      // as DuckDB's typeof prints it
	Fields   []string    // of a struct
	Children []*dataType // a struct's members, a list's element, or a map's entry, which is a struct of key and value
	postgres string      // of a scalar
}

// listedTypes omits the integers of 39 digits (exceptions.Range), because one rejected value would hide all others of its type.
var listedTypes = each(values.Types(), func(t values.Type) values.Type {
	t.Values = slices.DeleteFunc(t.Values, func(v values.Value) bool { return strings.Contains(v.DuckDB, "17014118346046923173") })
	return t
})

func listOf(element *dataType) *dataType {
	return &dataType{Name: "list", Kind: "list", SQL: element.SQL + "[]", Children: []*dataType{element}}
}

func structOf(fields []string, members ...*dataType) *dataType {
	var declarations []string
	for i, m := range members {
		declarations = append(declarations, fields[i]+" "+m.SQL)
	}
	return &dataType{Name: "struct", Kind: "struct", SQL: "STRUCT(" + commas(declarations) + ")", Fields: fields, Children: members}
}

func mapOf(key, element *dataType) *dataType {
	entry := structOf([]string{"key", "value"}, key, element)
	return &dataType{Name: "map", Kind: "map", SQL: fmt.Sprintf("MAP(%s, %s)", key.SQL, element.SQL), Children: []*dataType{entry}}
}

// parseType parses DuckDB's name of a type. An unknown name gives a scalar that equals no other type.
func parseType(sql string) *dataType {
	if element, ok := strings.CutSuffix(sql, "[]"); ok {
		return listOf(parseType(element))
	}
	head, rest, _ := strings.Cut(sql, "(")
	arguments := splitArguments(strings.TrimSuffix(rest, ")"))
	switch head {
	case "MAP":
		return mapOf(parseType(arguments[0]), parseType(arguments[1]))
	case "STRUCT":
		var fields []string
		var members []*dataType
		for _, a := range arguments {
			field, member, _ := strings.Cut(a, " ")
			fields = append(fields, strings.Trim(field, `"`))
			members = append(members, parseType(member))
		}
		return structOf(fields, members...)
	}
	for _, t := range listedTypes {
		if t.DuckDB == sql {
			return &dataType{Name: t.Name, Kind: t.Kind, SQL: sql, postgres: t.Postgres}
		}
	}
	return &dataType{Name: sql, Kind: strings.ToLower(head), SQL: sql, postgres: sql}
}

// splitArguments splits at the commas outside parentheses.
func splitArguments(text string) []string {
	var arguments []string
	var depth, start int
	for i, c := range text + "," {
		switch {
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == ',' && depth == 0:
			arguments = append(arguments, strings.TrimSpace(text[start:i]))
			start = i + 1
		}
	}
	return arguments
}

func (t *dataType) nested() bool { return len(t.Children) > 0 }

// is reports whether the type has one of the names or kinds.
func (t *dataType) is(names ...string) bool {
	return slices.Contains(names, t.Name) || slices.Contains(names, t.Kind)
}

// has is like is, at any depth.
func (t *dataType) has(names ...string) bool {
	return t.is(names...) || slices.ContainsFunc(t.Children, func(c *dataType) bool { return c.has(names...) })
}

// part returns the type of a value's i-th part.
func (t *dataType) part(i int) *dataType {
	if t.is("struct") {
		return t.Children[i]
	}
	return t.Children[0]
}

// replace substitutes DuckDB types for names or kinds, at any depth. It returns nil if a substitute is empty.
func (t *dataType) replace(substitutes map[string]string) *dataType {
	for _, key := range []string{t.Name, t.Kind} {
		if sql, ok := substitutes[key]; ok {
			if sql == "" {
				return nil
			}
			return parseType(sql)
		}
	}
	children := each(t.Children, func(c *dataType) *dataType { return c.replace(substitutes) })
	switch {
	case slices.Contains(children, nil):
		return nil
	case t.is("list"):
		return listOf(children[0])
	case t.is("struct"):
		return structOf(t.Fields, children...)
	case t.is("map"):
		return mapOf(children[0].Children[0], children[0].Children[1])
	}
	return t
}

// String returns a name without spaces, such as list(struct(int32,text)).
func (t *dataType) String() string {
	if !t.nested() {
		return t.Name
	}
	children := t.Children
	if t.is("map") {
		children = children[0].Children
	}
	return t.Name + "(" + strings.Join(each(children, (*dataType).String), ",") + ")"
}

func commas(items []string) string { return strings.Join(items, ", ") }

func each[A, B any](items []A, convert func(A) B) []B {
	var converted []B
	for _, item := range items {
		converted = append(converted, convert(item))
	}
	return converted
}

func filter[T any](items []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !keep(item) })
}
