package delta

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/sdk/connector"
)

// parseZone returns the zone of partition values that have none. Spark writes them in its session's zone.
func parseZone(options map[string]string) (*time.Location, error) {
	zone, err := time.LoadLocation(options[optionZone])
	if err != nil || zone == time.Local {
		return nil, connector.InvalidField(optionZone, "use a name such as Europe/Berlin", "%q is not a time zone", options[optionZone])
	}
	return zone, nil
}

// describe converts what the log says about a file.
func (s *schema) describe(add *fileAction, zone *time.Location) (connector.DataFile, error) {
	stats := parseStatistics(add.Stats)
	file := connector.DataFile{Rows: stats.NumRecords, Constants: map[int]*string{}}
	for _, f := range s.partitions {
		file.Constants[f.ID] = partitionValue(add.PartitionValues, f, zone)
	}
	for i := range s.Fields {
		if b := stats.bounds(&s.Fields[i]); b.Min != nil || b.NoNulls {
			file.Bounds = append(file.Bounds, b)
		}
	}
	if add.DeletionVector == nil {
		return file, nil
	}
	vector, err := json.Marshal(add.DeletionVector)
	file.Deletes = string(vector)
	return file, err
}

// partitionValue returns a file's value of a partition column. The engine reports a value that is invalid.
func partitionValue(values map[string]string, f *connector.Field, zone *time.Location) *string {
	for name, value := range values {
		if value == "" || !strings.EqualFold(name, f.FileNames[0]) {
			continue
		}
		switch f.Type {
		case "binary":
			value = binaryPartition(value)
		case "timestamptz":
			if t, err := time.ParseInLocation(time.DateTime, value, zone); err == nil {
				value = t.UTC().Format(time.RFC3339Nano)
			}
		default:
			if digits, scale := decimalType(f.Type); digits > 0 {
				value = plainDecimal(value, scale)
			}
		}
		return &value
	}
	return nil
}

var escapedBytes = regexp.MustCompile(`^(\\u00[0-9A-F]{2})+$`)

// binaryPartition returns a value in hexadecimal. Spark writes the bytes as text, and delta-rs as one escape each.
func binaryPartition(value string) string {
	if escapedBytes.MatchString(value) {
		return strings.ToLower(strings.ReplaceAll(value, `\u00`, ""))
	}
	return hex.EncodeToString([]byte(value))
}

// decimalType returns zeros for any other type.
func decimalType(typ string) (digits, scale int) {
	if _, err := fmt.Sscanf(typ, "decimal(%d,%d)", &digits, &scale); err != nil || scale < 0 || scale > 38 {
		return 0, 0
	}
	return digits, scale
}

// plainDecimal removes the exponent from a number such as 1E-8.
func plainDecimal(number string, scale int) string {
	if r, ok := new(big.Rat).SetString(number); ok {
		return r.FloatString(scale)
	}
	return number
}

// statistics describes a file's rows. After rows are deleted, the bounds may be wider than the remaining values.
type statistics struct {
	NumRecords                      int64
	MinValues, MaxValues, NullCount map[string]json.RawMessage
}

// parseStatistics returns empty statistics for invalid JSON, which some writers produce for infinite values.
func parseStatistics(encoded string) (s statistics) {
	if json.Unmarshal([]byte(encoded), &s) != nil {
		return statistics{}
	}
	return s
}

// floatDigits is the precision up to which a decimal survives as a float64, which is how delta-rs writes its bounds.
const floatDigits = 15

// bounds widens the recorded bounds by as much as writers truncate them. Floats get none, because writers disagree on
// NaN, and the bound of a float is wrong once the column is a double.
func (s *statistics) bounds(f *connector.Field) connector.Bounds {
	name := f.FileNames[0]
	b := connector.Bounds{ID: f.ID, NoNulls: string(s.NullCount[name]) == "0"}
	low, hasLow := scalar(s.MinValues[name])
	high, hasHigh := scalar(s.MaxValues[name])
	if !hasLow || !hasHigh {
		return b
	}
	switch f.Type {
	case "byte", "short", "int", "long", "date":
		b.Min, b.Max = &low, &high
	case "string": // Both may be prefixes, and Spark appends a character that is not always the greatest.
		b.Min, b.Max = new(reliablePrefix(low)), new(reliablePrefix(high)+strings.Repeat(string(utf8.MaxRune), 2))
	case "timestamp", "timestamptz":
		b.Min, b.Max = widenTime(low, -1), widenTime(high, 1)
	default:
		if digits, scale := decimalType(f.Type); digits > 0 && digits <= floatDigits {
			b.Min, b.Max = new(plainDecimal(low, scale)), new(plainDecimal(high, scale))
		}
	}
	return b
}

// scalar returns the text of a JSON string or number.
func scalar(raw json.RawMessage) (value string, ok bool) {
	if len(raw) > 0 && raw[0] == '"' {
		err := json.Unmarshal(raw, &value)
		return value, err == nil
	}
	return string(raw), len(raw) > 0 && text.IsNumber(raw)
}

// reliablePrefix cuts a bound before any character that a writer may have appended, or put in place of half a
// surrogate pair.
func reliablePrefix(bound string) string {
	if at := strings.IndexAny(bound, "\x7f\ufffd"); at >= 0 {
		bound = bound[:at]
	}
	return strings.TrimSuffix(bound, "?")
}

// widenTime moves a bound outwards. Writers truncate it to milliseconds, and Spark drops the seconds of a zone's offset.
func widenTime(bound string, direction time.Duration) *string {
	t, err := text.Time([]byte(bound), "")
	if err != nil {
		return nil
	}
	return new(t.Add(direction * time.Minute).UTC().Format(time.RFC3339Nano))
}
