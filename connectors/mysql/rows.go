package mysql

import (
	"database/sql/driver"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
)

// encoding specifies how a column's values are written. Plain values are written as the driver returns them.
type encoding byte

const (
	encodePlain encoding = iota
	encodeBits           // as a number
	encodeHex            // as \x followed by two hexadecimal digits per byte, like PostgreSQL
)

func encodingOf(typeName string) encoding {
	switch {
	case typeName == "BIT":
		return encodeBits
	case scalarTypes[typeName] == types.Binary:
		return encodeHex
	}
	return encodePlain
}

// flushSize is the number of bytes that writeRows buffers before it writes.
const flushSize = 128 << 10

// writeRows writes a header and the rows as CSV. A null is written differently from an empty string.
func writeRows(w io.Writer, rows driver.Rows) error {
	names := rows.Columns()
	encodings := make([]encoding, len(names))
	var out []byte
	for i, name := range names {
		encodings[i] = encodingOf(rows.(driver.RowsColumnTypeDatabaseTypeName).ColumnTypeDatabaseTypeName(i))
		out = appendText(appendComma(out, i), name)
	}
	out = append(out, '\n')
	values := make([]driver.Value, len(names))
	for {
		err := rows.Next(values)
		if errors.Is(err, io.EOF) {
			_, err = w.Write(out)
			return err
		}
		if err != nil {
			return err
		}
		for i, v := range values {
			if out, err = appendValue(appendComma(out, i), v, encodings[i]); err != nil {
				return fmt.Errorf("column %s: %w", names[i], err)
			}
		}
		out = append(out, '\n')
		if len(out) >= flushSize {
			if _, err := w.Write(out); err != nil {
				return err
			}
			out = out[:0]
		}
	}
}

func appendComma(out []byte, column int) []byte {
	if column == 0 {
		return out
	}
	return append(out, ',')
}

func appendValue(out []byte, value driver.Value, enc encoding) ([]byte, error) {
	switch v := value.(type) {
	case nil:
		return out, nil
	case int64:
		return strconv.AppendInt(out, v, 10), nil
	case float32:
		return text.AppendFloat(out, float64(v), 32)
	case float64:
		return text.AppendFloat(out, v, 64)
	case string:
		return appendText(out, v), nil
	case []byte:
		switch enc {
		case encodeBits:
			return strconv.AppendUint(out, bigEndian(v), 10), nil
		case encodeHex:
			return hex.AppendEncode(append(out, `\x`...), v), nil
		}
		return appendText(out, v), nil
	}
	return nil, fmt.Errorf("the driver returned a value of unsupported type %T", value)
}

func bigEndian(b []byte) (n uint64) {
	for _, c := range b {
		n = n<<8 | uint64(c)
	}
	return n
}

// appendText appends a string, in quotes only if necessary. An empty string must be quoted, because an unquoted
// empty field is a null.
func appendText[T string | []byte](out []byte, s T) []byte {
	needsQuotes := len(s) == 0 || s[0] == ' ' || s[len(s)-1] == ' '
	for i := 0; i < len(s) && !needsQuotes; i++ {
		needsQuotes = s[i] == '"' || s[i] == ',' || s[i] == '\n' || s[i] == '\r'
	}
	if !needsQuotes {
		return append(out, s...)
	}
	out = append(out, '"')
	for i := range len(s) {
		if s[i] == '"' {
			out = append(out, '"')
		}
		out = append(out, s[i])
	}
	return append(out, '"')
}
