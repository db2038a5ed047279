package debezium

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"

	"github.com/google/uuid"

	"github.com/runink/runink/internal/types/rawjson"
)

// placeholder recognizes what Debezium sends instead of a large value that an update did not change. PostgreSQL does
// not log such (TOAST) values. The placeholder has a different form for each column type.
type placeholder struct {
	text    string
	strings []string
}

func newPlaceholder(text string) placeholder {
	text = cmp.Or(text, "__debezium_unavailable_value")
	b := []byte(text)
	id := uuid.UUID(md5.Sum(b)) // Java's UUID.nameUUIDFromBytes
	id[6], id[8] = id[6]&0x0f|0x30, id[8]&0x3f|0x80
	return placeholder{text, []string{
		text, base64.StdEncoding.EncodeToString(b), base64.URLEncoding.EncodeToString(b), hex.EncodeToString(b), `\x` + hex.EncodeToString(b),
		id.String(), fmt.Sprintf("{%q:%[1]q}", text),
	}}
}

func (p placeholder) matches(value []byte) bool {
	if len(value) < len(p.text) || len(value) > 8*len(p.text)+64 {
		return false
	}
	switch value[0] {
	case '"':
		return slices.Contains(p.strings, unquote(value))
	case '{': // an hstore as a map
		return unquote(member(value, p.text)) == p.text
	}
	// An array has one placeholder, or one number for each of the placeholder's bytes.
	var elements [][]byte
	rawjson.Elements(value, func(element []byte) bool {
		elements = append(elements, element)
		return true
	})
	return len(elements) == 1 && p.matches(elements[0]) || slices.EqualFunc(elements, []byte(p.text), func(element []byte, b byte) bool {
		n, err := strconv.ParseFloat(string(element), 64)
		return err == nil && n == float64(int8(b))
	})
}
