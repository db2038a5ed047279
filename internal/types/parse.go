package types

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

// ErrConvert is in the error for a value that a type cannot hold.
var ErrConvert = errors.New("cannot convert")

func (t Type) cannotHold(text string) error {
	return fmt.Errorf("%w %.100q to %s", ErrConvert, text, t)
}

// Parse is the inverse of Format. It rounds an exact number, but keeps all digits of a time.
//
// Errors: ErrConvert.
func (t Type) Parse(text string) (Value, error) {
	if t.IsNested() {
		return t.parseNested(strings.TrimSpace(text))
	}
	v, ok := t.parseScalar(text)
	if !ok {
		return nil, t.cannotHold(text)
	}
	return v, nil
}

func (t Type) parseScalar(text string) (Value, bool) {
	trimmed := strings.TrimSpace(text)
	switch t.Kind {
	case BooleanKind:
		i := slices.Index([]string{"false", "true", "f", "t", "no", "yes", "n", "y", "0", "1"}, strings.ToLower(trimmed))
		return i%2 == 1, i >= 0
	case IntegerKind, DecimalKind:
		if n, err := strconv.ParseInt(trimmed, 10, 64); err == nil && t.Scale == 0 {
			return t.FromBig(big.NewInt(n))
		}
		if prefix := strings.ToLower(trimmed[:min(2, len(trimmed))]); t.Kind == IntegerKind && t.Bits <= 64 && (prefix == "0x" || prefix == "0b") {
			n, err := strconv.ParseUint(trimmed, 0, 64)
			v, fits := t.FromBig(new(big.Int).SetUint64(n))
			return v, fits && err == nil
		}
		return t.fromRat(parseRat(trimmed))
	case FloatKind:
		f, err := strconv.ParseFloat(withoutDigitSeparators(trimmed), int(t.Bits))
		return f, err == nil
	case BinaryKind:
		return parseBinary(text)
	case UUIDKind:
		return parseUUID(text)
	case EnumKind:
		return text, t.Index(text) >= 0
	case DateKind, TimeKind, TimestampKind:
		return t.parseTime(trimmed)
	case IntervalKind, DurationKind:
		return parseSpan(trimmed)
	case JSONKind:
		var compact bytes.Buffer
		err := json.Compact(&compact, []byte(text))
		return compact.String(), err == nil
	default:
		return text, t != Null
	}
}

// parseBinary reads \xff00 as PostgreSQL does, and any other text as DuckDB does.
func parseBinary(text string) ([]byte, bool) {
	if digits, ok := strings.CutPrefix(text, `\x`); ok {
		if b, err := hex.DecodeString(digits); err == nil {
			return b, true
		}
	}
	pieces := strings.Split(text, `\`)
	out := []byte(pieces[0])
	for _, piece := range pieces[1:] {
		if len(piece) < len("x00") || piece[0] != 'x' {
			return nil, false
		}
		b, err := hex.DecodeString(piece[1:3])
		if err != nil {
			return nil, false
		}
		out = append(append(out, b...), piece[3:]...)
	}
	return out, true
}

func parseUUID(text string) (Value, bool) {
	if inner, ok := enclosed(text, "{}"); ok {
		text = inner
	}
	b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(b) != 16 {
		return nil, false
	}
	return [16]byte(b), true
}

// enclosed removes one of the pairs of brackets from a text.
func enclosed(text string, pairs ...string) (string, bool) {
	for _, pair := range pairs {
		if len(text) >= 2 && text[0] == pair[0] && text[len(text)-1] == pair[1] {
			return text[1 : len(text)-1], true
		}
	}
	return "", false
}

// cutOutside cuts a text at the first separator that is outside quotes and brackets, and trims both sides. A quote counts
// only at the start of an item.
func cutOutside(text string, separator byte) (before, after string, found bool) {
	var quote byte
	depth := 0
	atStart := true
	for i := 0; i < len(text); i++ {
		b := text[i]
		switch {
		case quote != 0 && b == '\\':
			i++
		case quote != 0 && b == quote:
			quote = 0
		case quote != 0:
		case atStart && (b == '"' || b == '\''):
			quote = b
		case b == separator && depth == 0:
			return strings.TrimSpace(text[:i]), strings.TrimSpace(text[i+1:]), true
		case b == '[' || b == '{' || b == '(':
			depth++
		case b == ']' || b == '}' || b == ')':
			depth = max(depth-1, 0)
		}
		if b > ' ' {
			atStart = strings.IndexByte("[{(,:=", b) >= 0
		}
	}
	return strings.TrimSpace(text), "", false
}

// splitItems returns the items between one of the pairs of brackets.
func splitItems(text string, pairs ...string) (items []string, ok bool) {
	rest, ok := enclosed(text, pairs...)
	for more := strings.TrimSpace(rest) != ""; more; {
		var item string
		item, rest, more = cutOutside(rest, ',')
		items = append(items, item)
	}
	return items, ok
}

// unquote returns the text of an item. One that is itself nested keeps its quotes for the parser of its parts.
func unquote(item string) string {
	if _, isNested := enclosed(item, "[]", "{}", "()"); isNested {
		return item
	}
	if item == "" || item[0] != '"' && item[0] != '\'' {
		return unescapeQuotes(item)
	}
	var out []byte
	for i := 1; i < len(item); i++ {
		switch {
		case item[i] == item[0]:
			return string(out) + unescapeQuotes(item[i+1:])
		case item[i] == '\\' && i+1 < len(item):
			i++
		}
		out = append(out, item[i])
	}
	return unescapeQuotes(item)
}

// parseNested parses a list in either kind of brackets, {name: value} or {key=value}.
func (t Type) parseNested(text string) (Value, error) {
	n := notation{listBrackets: []string{"[]", "{}"}, mapSeparator: '='}
	n.item = func(t Type, item string) (Value, error) {
		if strings.EqualFold(item, "null") {
			return nil, nil
		}
		if strings.HasPrefix(text, "{") && strings.HasPrefix(item, `"`) && !strings.HasSuffix(item, `"`) { // It is not PostgreSQL's array, but a JSON object.
			return nil, t.cannotHold(item)
		}
		return t.Parse(unquote(item))
	}
	return n.parse(t, text)
}

// notation is a way to write nested values.
type notation struct {
	listBrackets []string
	mapSeparator byte
	item         func(Type, string) (Value, error)
}

func (n notation) parse(t Type, text string) (Value, error) {
	brackets := []string{"{}"}
	if t.Kind == ListKind {
		brackets = n.listBrackets
	}
	items, ok := splitItems(text, brackets...)
	if !ok {
		return nil, t.cannotHold(text)
	}
	switch t.Kind {
	case ListKind:
		return MapValues(items, func(item string) (Value, error) { return n.item(t.Element(), item) })
	case StructKind:
		return n.parseStruct(t, items)
	default:
		entries, err := MapValues(items, func(item string) (Value, error) { return n.parseEntry(t, item) })
		if err != nil {
			return nil, err
		}
		return entries, t.CheckKeys(entries)
	}
}

func (n notation) parseStruct(t Type, items []string) (Value, error) {
	members := t.Members()
	values := make([]Value, len(members))
	for _, item := range items {
		key, text, ok := cutOutside(item, ':')
		name, err := n.item(Text, key)
		if !ok || err != nil || name == nil {
			return nil, t.cannotHold(item)
		}
		i := t.Find(name.(string))
		if i < 0 {
			return nil, fmt.Errorf("%w a value with the member %q to %s", ErrConvert, name, t)
		}
		values[i], err = n.item(members[i].Type, text)
		if err != nil {
			return nil, err
		}
	}
	return values, nil
}

func (n notation) parseEntry(t Type, item string) (Value, error) {
	keyText, valueText, ok := cutOutside(item, n.mapSeparator)
	if !ok {
		return nil, t.cannotHold(item)
	}
	parts := t.Members()
	key, err := n.item(parts[0].Type, keyText)
	if err != nil {
		return nil, err
	}
	value, err := n.item(parts[1].Type, valueText)
	return []Value{key, value}, err
}

// CheckKeys returns an error unless the entries of a map have distinct keys, none of which is null.
func (t Type) CheckKeys(entries []Value) error {
	keyType := t.Members()[0].Type
	seen := map[string]bool{}
	for _, entry := range entries {
		if entry == nil || entry.([]Value)[0] == nil {
			return errors.New("a key of a map is null")
		}
		key := entry.([]Value)[0]
		id := string(keyType.AppendKey(nil, key))
		if seen[id] {
			return fmt.Errorf("a map has the key %.100q twice", keyType.Format(key))
		}
		seen[id] = true
	}
	return nil
}

// MapValues converts each item, and stops at the first error.
func MapValues[T any](items []T, convert func(T) (Value, error)) ([]Value, error) {
	values := make([]Value, len(items))
	for i, item := range items {
		v, err := convert(item)
		if err != nil {
			return nil, err
		}
		values[i] = v
	}
	return values, nil
}

// unescapeQuotes removes the backslashes that keep quotes from opening an item.
func unescapeQuotes(item string) string {
	return strings.ReplaceAll(strings.ReplaceAll(item, `\"`, `"`), `\'`, `'`)
}
