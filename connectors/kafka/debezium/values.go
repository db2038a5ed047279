package debezium

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/connectors/kafka/bigdecimal"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format/columns"
)

// converter appends the pipeline's form of a JSON value that is not null.
type converter func(dst, value []byte, f *Field) ([]byte, error)

// encodings holds the column type and the converter of each logical type, by the last part of its name.
var encodings = map[string]struct {
	logical types.Type
	convert converter
}{
	"Bytes":                {types.Binary, appendBytes},
	"Decimal":              {types.Null, appendDecimal},
	"VariableScaleDecimal": {types.Text, appendVariableDecimal},
	"Json":                 {types.JSON, appendJSON},
	"Date":                 {types.Date, fromInteger(func(days int64) string { return time.Unix(days*86400, 0).UTC().Format(time.DateOnly) })},
	"Timestamp":            {types.Timestamp, timestamp(time.Millisecond)},
	"MicroTimestamp":       {types.Timestamp, timestamp(time.Microsecond)},
	"NanoTimestamp":        {types.Type{Kind: types.TimestampKind, Scale: 9}, timestamp(time.Nanosecond)},
	"ZonedTimestamp":       {types.TimestampTZ, appendUnchanged},
	"IsoTimestamp":         {types.Timestamp, appendUnchanged},
	"Time":                 {types.Text, timeOfDay(time.Millisecond)},
	"MicroTime":            {types.Text, timeOfDay(time.Microsecond)},
	"NanoTime":             {types.Text, timeOfDay(time.Nanosecond)},
}

// appendObject converts the members of an object, except those for which omit returns true. omit may be nil.
func (s Schema) appendObject(dst, object []byte, omit func(name string, value []byte) bool) (_ []byte, err error) {
	dst = append(dst, '{')
	start, i := len(dst), -1
	rawjson.Members(object, func(quoted, value []byte) bool {
		name := unquote(quoted)
		i++
		if omit != nil && omit(name, value) {
			return true
		}
		if len(dst) > start {
			dst = append(dst, ',')
		}
		if dst, err = s.find(name, i).appendValue(append(append(dst, quoted...), ':'), value); err != nil {
			err = fmt.Errorf("column %s: %w", name, err)
		}
		return err == nil
	})
	return append(dst, '}'), err
}

// appendValue converts a value. f is nil if its schema is unknown.
func (f *Field) appendValue(dst, value []byte) (_ []byte, err error) {
	if f == nil || f.converted || string(value) == "null" {
		return append(dst, value...), nil
	}
	switch name := f.encodingName(); {
	case name != "":
		return encodings[name].convert(dst, value, f)
	case f.Fields != nil && isObject(value):
		return f.Fields.appendObject(dst, value, nil)
	case f.Items == nil || value[0] != '[':
		return append(dst, value...), nil
	}
	dst = append(dst, '[')
	start := len(dst)
	rawjson.Elements(value, func(element []byte) bool {
		if len(dst) > start {
			dst = append(dst, ',')
		}
		dst, err = f.Items.appendValue(dst, element)
		return err == nil
	})
	return append(dst, ']'), err
}

func appendUnchanged(dst, value []byte, _ *Field) ([]byte, error) { return append(dst, value...), nil }

// decodeBytes decodes the base64 of the JSON converter, or the hexadecimal digits of the Avro decoder.
func decodeBytes(value []byte) ([]byte, error) {
	if !bytes.HasPrefix(value, []byte(`"`)) {
		return nil, errors.New("the value is not a string")
	}
	text := unquote(value)
	if digits, isHex := strings.CutPrefix(text, `\x`); isHex {
		return hex.DecodeString(digits)
	}
	return base64.StdEncoding.DecodeString(text)
}

func appendBytes(dst, value []byte, _ *Field) ([]byte, error) {
	b, err := decodeBytes(value)
	return rawjson.AppendString(dst, string(columns.AppendHex(nil, b))), err
}

func decimalText(value []byte, scale int) (string, error) {
	unscaled, err := decodeBytes(value)
	if err != nil {
		return "", err
	}
	return bigdecimal.Format(unscaled, scale)
}

func appendDecimal(dst, value []byte, f *Field) ([]byte, error) {
	if value[0] != '"' { // the converter has decimal.format=NUMERIC
		return append(dst, value...), nil
	}
	text, err := decimalText(value, f.Parameters.Scale)
	return append(dst, text...), err
}

func appendVariableDecimal(dst, value []byte, _ *Field) ([]byte, error) {
	scale, err := strconv.Atoi(string(member(value, "scale")))
	if err != nil {
		return dst, errors.New("the decimal has no scale")
	}
	text, err := decimalText(member(value, "value"), scale)
	return rawjson.AppendString(dst, text), err
}

func appendJSON(dst, value []byte, _ *Field) ([]byte, error) {
	out := bytes.NewBuffer(dst)
	err := json.Compact(out, []byte(unquote(value)))
	return out.Bytes(), err
}

func fromInteger(format func(int64) string) converter {
	return func(dst, value []byte, _ *Field) ([]byte, error) {
		n, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil {
			return dst, errors.New("the value is not an integer")
		}
		return rawjson.AppendString(dst, format(n)), nil
	}
}

// The numbers that stand for PostgreSQL's infinite timestamps, in every unit.
const positiveInfinity, negativeInfinity = 9223372036825200000, -9223372036832400000

func timestamp(unit time.Duration) converter {
	perSecond := int64(time.Second / unit)
	return fromInteger(func(n int64) string {
		switch n {
		case positiveInfinity:
			return "infinity"
		case negativeInfinity:
			return "-infinity"
		}
		return time.Unix(n/perSecond, n%perSecond*int64(unit)).UTC().Format(time.RFC3339Nano)
	})
}

// timeOfDay also handles MySQL's times, which may be negative or exceed 24 hours.
func timeOfDay(unit time.Duration) converter {
	return fromInteger(func(n int64) string {
		d, sign := (time.Duration(n) * unit).Abs(), ""
		if n < 0 {
			sign = "-"
		}
		return fmt.Sprintf("%s%02d:%s", sign, int64(d/time.Hour), time.Time{}.Add(d).Format("04:05.999999999"))
	})
}
