package types

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

// simpleTypes returns the types without parameters, under the names that String prints.
var simpleTypes = sync.OnceValue(func() []Member {
	return []Member{
		{"NULL", Null},
		{"LITERAL", Literal},
		{"BOOLEAN", Boolean},
		{"TINYINT", Int(8)},
		{"SMALLINT", Int(16)},
		{"INTEGER", Int(32)},
		{"BIGINT", Int64},
		{"HUGEINT", Int(128)},
		{"UTINYINT", Uint(8)},
		{"USMALLINT", Uint(16)},
		{"UINTEGER", Uint(32)},
		{"UBIGINT", Uint(64)},
		{"FLOAT", Float32},
		{"DOUBLE", Float64},
		{"VARCHAR", Text},
		{"BLOB", Binary},
		{"UUID", UUID},
		{"JSON", JSON},
		{"DATE", Date},
		{"TIME", Time},
		{"INTERVAL", Interval},
		{"DURATION", Duration},
		{"TIMESTAMP", Timestamp},
		{"TIMESTAMP_S", Type{Kind: TimestampKind}},
		{"TIMESTAMP_MS", Type{Kind: TimestampKind, Scale: 3}},
		{"TIMESTAMP_NS", Type{Kind: TimestampKind, Scale: 9}},
	}
})

const withZone = " WITH TIME ZONE"

// String returns the name of the type in SQL, such as STRUCT(id UUID, prices DECIMAL(9,2)[]).
func (t Type) String() string {
	t = t.Bare()
	if i := slices.IndexFunc(simpleTypes(), func(m Member) bool { return m.Type == t }); i >= 0 {
		return simpleTypes()[i].Name
	}
	parts := func(format func(Member) string) string {
		var texts []string
		for _, m := range t.Parts {
			texts = append(texts, format(m))
		}
		return "(" + strings.Join(texts, ", ") + ")"
	}
	switch t.Kind {
	case DecimalKind:
		return fmt.Sprintf("DECIMAL(%d,%d)", t.Digits, t.Scale)
	case TimestampKind:
		if !t.Zoned {
			return fmt.Sprintf("TIMESTAMP(%d)", t.Scale)
		}
		t.Zoned = false
		return t.String() + withZone
	case ListKind:
		return t.Element().String() + "[]"
	case StructKind:
		return "STRUCT" + parts(func(m Member) string { return QuoteName(m.Name) + " " + m.Type.String() })
	case MapKind:
		return "MAP" + parts(func(m Member) string { return m.Type.String() })
	case OpaqueKind:
		return t.OpaqueName() + " (read as text)"
	case EnumKind:
		return "ENUM" + parts(func(m Member) string { return Quote(m.Name, "'") })
	default:
		return string(rune('T' + t.Bits))
	}
}

// Quote puts a text between quotes, and doubles those inside it.
func Quote(text, quote string) string {
	return quote + strings.ReplaceAll(text, quote, quote+quote) + quote
}

// QuoteName quotes a name unless it is a word.
func QuoteName(name string) string {
	if name != "" && !isDigit(name[0]) && (&cursor{name}).takeWhile(isWordChar) == name {
		return name
	}
	return Quote(name, `"`)
}

// MaxDepth limits the nesting of types.
const MaxDepth = 100

// ParseType is the inverse of Type.String.
func ParseType(name string) (Type, error) {
	c := &cursor{name}
	t, ok := c.typeName(0)
	if !ok || c.rest != "" {
		return Null, fmt.Errorf("%.100q is not a type", name)
	}
	return t, nil
}

func (c *cursor) typeName(depth int) (Type, bool) {
	if depth > MaxDepth {
		return Null, false
	}
	t, ok := c.baseType(depth)
	t.Zoned = t.Kind == TimestampKind && c.accept(withZone)
	for ; depth < MaxDepth && c.accept("[]"); depth++ {
		t = List(t)
	}
	return t, ok
}

func (c *cursor) baseType(depth int) (Type, bool) {
	switch {
	case c.accept("DECIMAL("):
		digits := c.number(2)
		c.accept(",")
		scale := c.number(2)
		return Decimal(digits, scale), c.accept(")") && IsDecimal(digits, scale)
	case c.accept("TIMESTAMP("):
		scale := c.number(1)
		return Type{Kind: TimestampKind, Scale: uint8(scale)}, c.accept(")") && scale >= 0
	case c.accept("STRUCT("):
		return c.parts(StructKind, depth)
	case c.accept("ENUM("):
		return c.parts(EnumKind, depth)
	case c.accept("MAP("):
		key, ok := c.typeName(depth + 1)
		if !ok || !c.accept(", ") {
			return Null, false
		}
		value, ok := c.typeName(depth + 1)
		return Map(key, value), ok && c.accept(")")
	}
	word := c.takeWhile(isWordChar)
	i := slices.IndexFunc(simpleTypes(), func(m Member) bool { return m.Name == word })
	if i < 0 {
		return Null, false
	}
	return simpleTypes()[i].Type, true
}

func (c *cursor) parts(kind Kind, depth int) (Type, bool) {
	var members []Member
	for len(members) == 0 || c.accept(", ") {
		m := Member{Name: c.name()}
		if kind == StructKind {
			c.accept(" ")
			t, ok := c.typeName(depth + 1)
			if !ok {
				return Null, false
			}
			m.Type = t
		}
		members = append(members, m)
	}
	return compose(kind, members), c.accept(")")
}

// name reads a word, or the result of Quote.
func (c *cursor) name() string {
	if c.rest == "" || c.rest[0] != '"' && c.rest[0] != '\'' {
		return c.takeWhile(isWordChar)
	}
	quote := c.rest[:1]
	var pieces []string
	for c.accept(quote) {
		pieces = append(pieces, c.takeWhile(func(b byte) bool { return b != quote[0] }))
		c.accept(quote)
	}
	return strings.Join(pieces, quote)
}
