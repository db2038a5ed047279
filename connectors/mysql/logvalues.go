package mysql

import (
	"bytes"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"
)

// logColumn converts the logged values of a column to what a query returns.
type logColumn struct {
	field
	index    int
	charset  *charset // nil if the values need no conversion
	labels   []string // of an ENUM or a SET
	width    int      // of a fixed-length binary value, whose trailing zeros are not logged
	fromJSON bool     // the library has decoded MySQL's binary JSON
}

var errColumnNotLogged = errors.New("the binary log does not name one of its columns")

func columnIndex(m *replication.TableMapEvent, name string) int {
	names := m.ColumnNameString()
	if i := slices.Index(names, name); i >= 0 {
		return i
	}
	return slices.IndexFunc(names, func(s string) bool { return strings.EqualFold(s, name) })
}

// logColumns locates fields in the rows that follow m.
func (s *server) logColumns(ctx context.Context, m *replication.TableMapEvent, fields []field) (columns []logColumn, err error) {
	// The log has a collation for each VECTOR, as for a BLOB. The library would assign it to the next text column.
	withBlobs := *m
	withBlobs.ColumnType = bytes.ReplaceAll(m.ColumnType, []byte{gomysql.MYSQL_TYPE_VECTOR}, []byte{gomysql.MYSQL_TYPE_BLOB})
	collations, labelCollations := withBlobs.CollationMap(), m.EnumSetCollationMap()
	enums, sets := m.EnumStrValueMap(), m.SetStrValueMap()
	for _, f := range fields {
		i := columnIndex(m, f.Name)
		if i < 0 {
			return nil, errColumnNotLogged
		}
		c := logColumn{field: f, index: i, labels: slices.Concat(enums[i], sets[i]), fromJSON: m.ColumnType[i] == gomysql.MYSQL_TYPE_JSON}
		if collation := max(collations[i], labelCollations[i]); collation != 0 && f.Charset == "" {
			if c.charset, err = s.charsetOf(ctx, collation); err != nil {
				return nil, err
			}
			if c.charset.name == "binary" && m.ColumnType[i] == gomysql.MYSQL_TYPE_STRING {
				c.width = int(m.ColumnMeta[i] & 0xff)
			}
		}
		columns = append(columns, c)
	}
	return columns, nil
}

func appendConverted(ctx context.Context, values []driver.Value, columns []logColumn, logged []any) ([]driver.Value, error) {
	for i := range columns {
		c := &columns[i]
		value, err := c.convert(ctx, logged[c.index])
		if err != nil {
			return nil, explain(err, "column %s", c.Name)
		}
		values = append(values, value)
	}
	return values, nil
}

func (c *logColumn) convert(ctx context.Context, value any) (driver.Value, error) {
	switch v := value.(type) {
	case int, int8, int16, int32:
		return reflect.ValueOf(v).Int(), nil
	case uint8, uint16, uint32:
		return reflect.ValueOf(v).Uint(), nil
	case int64:
		if c.labels != nil {
			return c.label(ctx, uint64(v))
		}
		if c.Type == "bit" {
			return uint64(v), nil
		}
	case []byte:
		return c.convertText(ctx, string(v))
	case string:
		return c.convertText(ctx, v)
	}
	return value, nil
}

// label converts an ENUM's number or a SET's bits. An ENUM with the number 0 is the empty string.
func (c *logColumn) label(ctx context.Context, n uint64) (string, error) {
	text := ""
	for i, label := range c.labels {
		if c.Type == "enum" && n != uint64(i)+1 || c.Type != "enum" && n>>i&1 == 0 {
			continue
		}
		label, err := c.charset.decode(ctx, label)
		if err != nil {
			return "", err
		}
		if text != "" {
			text += ","
		}
		text += label
	}
	return text, nil
}

func (c *logColumn) convertText(ctx context.Context, v string) (string, error) {
	const zeroTime = "0000-00-00 00:00:00"
	v += strings.Repeat("\x00", max(0, c.width-len(v)))
	switch {
	case c.fromJSON:
		return formatJSON(v), nil
	case c.Type == "uuid" && len(v) == 16:
		return fmt.Sprintf("%x-%x-%x-%x-%x", v[:4], v[4:6], v[6:8], v[8:10], v[10:]), nil
	case c.Type == "inet4" && len(v) == 4:
		return formatInet4(v), nil
	case c.Type == "inet6" && len(v) == 16:
		return formatInet6(v), nil
	case c.Type == "timestamp" && strings.HasPrefix(v, zeroTime) && strings.ContainsAny(v, "123456789"):
		return "1970-01-01 00:00:00" + v[len(zeroTime):], nil // the library takes the whole first second for zero
	case c.charset != nil:
		return c.charset.decode(ctx, v)
	}
	return v, nil
}

func formatInet4(v string) string { return netip.AddrFrom4([4]byte([]byte(v))).String() }

// formatInet6 formats an address as MariaDB does. Unlike RFC 5952, it shortens a single zero group too, and writes an
// IPv4-compatible address with dots.
func formatInet6(v string) string {
	var groups [8]string
	start, longest, run := 0, 0, 0
	for i := range groups {
		groups[i] = strconv.FormatUint(bigEndian([]byte(v[2*i:][:2])), 16)
		run++
		if groups[i] != "0" {
			run = 0
		} else if run > longest {
			start, longest = i+1-run, run
		}
	}
	switch {
	case longest == 0:
		return strings.Join(groups[:], ":")
	case start == 0 && longest == 6:
		return "::" + formatInet4(v[12:])
	case start == 0 && longest == 5 && groups[5] == "ffff":
		return "::ffff:" + formatInet4(v[12:])
	}
	return strings.Join(groups[:start], ":") + "::" + strings.Join(groups[start+longest:], ":")
}

var (
	htmlEscapes = strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&", `\u2028`, "\u2028", `\u2029`, "\u2029")
	opaqueJSON  = regexp.MustCompile(`^(base64:type\d+:)([A-Za-z0-9+/=]{77,})$`)
)

// formatJSON converts the library's compact JSON to MySQL's text, which has spaces after separators, escapes fewer
// characters, and breaks binary values into lines.
func formatJSON(v string) string {
	if v == "" { // an implicit default
		return "null"
	}
	out := make([]byte, 0, len(v)+len(v)/4)
	for v != "" {
		switch v[0] {
		case '"':
			_, rest := cutQuoted(v, true)
			text := htmlEscapes.Replace(v[1 : len(v)-len(rest)-1])
			if m := opaqueJSON.FindStringSubmatch(text); m != nil {
				text = m[1] + string(bytes.Join(slices.Collect(slices.Chunk([]byte(m[2]), 76)), []byte(`\n`)))
			}
			out, v = append(append(append(out, '"'), text...), '"'), rest
		case ',', ':':
			out, v = append(out, v[0], ' '), v[1:]
		default:
			out, v = append(out, v[0]), v[1:]
		}
	}
	return string(out)
}
