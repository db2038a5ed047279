package mysql

import (
	"bytes"
	"crypto/sha256"
	"database/sql/driver"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// link is one end of a cascade in a stored row; see connector.Changes.Cascade.
type link struct {
	Cascade int     `json:"cascade"` // an index into the followed table's Cascades
	Fields  []field `json:"fields"`
	// OnDelete is set at the parent's end. It is the patch for the children, or null to delete them.
	OnDelete string `json:"on_delete,omitempty"`
}

// equality says when a foreign key considers two values of a column equal. It is empty if only the server knows.
type equality string

const (
	sameValue      equality = "value"
	sameCharacters equality = "characters"
	sameLetters    equality = "letters" // ignores case
)

// plainCollation matches collations in which case is the only thing that makes different ASCII texts equal.
var plainCollation = regexp.MustCompile(`^(ascii|latin1|utf8|utf8mb[34])_(general|unicode|unicode_520|swedish|0900_ai|uca1400_ai)_ci$`)

func equalityOf(columnType, collation string) equality {
	switch columnType {
	case "tinyint", "smallint", "mediumint", "int", "bigint", "date", "binary", "varbinary", "uuid":
		return sameValue
	case "char", "varchar":
		if strings.HasSuffix(collation, "_bin") {
			return sameCharacters
		}
		if plainCollation.MatchString(collation) {
			return sameLetters
		}
	}
	return ""
}

// id returns the JSON string by which both ends of a cascade identify a key, or nil if the key has a null. exact is
// false if an equal key may have another ID.
func (l *link) id(values []driver.Value) (id []byte, exact bool, err error) {
	key, exact := fmt.Append(nil, l.Cascade, ":"), true
	for i, f := range l.Fields {
		text, err := appendJSON(nil, values[i], columnTypes[f.Type].notation)
		if values[i] == nil || err != nil {
			return nil, true, err
		}
		if f.Equality == sameLetters {
			exact = exact && !slices.ContainsFunc(text, func(c byte) bool { return c > '~' || c == '\\' })
			text = bytes.ToLower(text)
		}
		exact = exact && !bytes.HasSuffix(text, []byte(` "`)) // Some collations ignore trailing spaces.
		key = connector.AppendKey(key, text)
	}
	sum := sha256.Sum256(key)
	return rawjson.AppendString(nil, base64.RawURLEncoding.EncodeToString(sum[:16])), exact, nil
}

// appendMember appends the link to an unfinished JSON object.
func (l *link) appendMember(object, id []byte) []byte {
	switch {
	case l.OnDelete == "" && id == nil:
		return fmt.Appendf(appendSeparator(object), `"%s%d":null`, wire.LinkReference, l.Cascade)
	case l.OnDelete == "":
		return fmt.Appendf(appendSeparator(object), `"%s%d":%s`, wire.LinkReference, l.Cascade, id)
	case id == nil:
		return object
	}
	return fmt.Appendf(appendSeparator(object), `"%s%d":{%s:%s}`, wire.LinkOnDelete, l.Cascade, id, l.OnDelete)
}

func appendSeparator(object []byte) []byte { return appendComma(object, len(object)-len("{")) }

// patch returns the members that a child row gets when cascade n gives its columns new values. If values is nil, they
// become null.
func (d *definition) patch(n int, values []driver.Value) (object []byte, exact bool, err error) {
	c := &d.Cascades[n]
	if values == nil {
		values = make([]driver.Value, len(c.Fields))
	}
	l := link{Cascade: n, Fields: c.Fields}
	id, exact, err := l.id(values)
	object = l.appendMember([]byte("{"), id)
	for i, f := range c.Fields {
		if err == nil && c.Child == d.Name && sharesField(d.Columns, []field{f}) {
			object = append(rawjson.AppendString(appendSeparator(object), f.Name), ':')
			object, err = appendJSON(object, values[i], columnTypes[f.Type].notation)
		}
	}
	return append(object, '}'), exact, err
}

func sharesField(a, b []field) bool {
	return slices.ContainsFunc(a, func(x field) bool {
		return slices.ContainsFunc(b, func(y field) bool { return strings.EqualFold(x.Name, y.Name) })
	})
}
