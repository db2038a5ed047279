package sqlfn

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/expr/ops"
)

func conversions() map[string]*Func {
	return map[string]*Func{
		"to_bool":        {"t>b", CanFail, nil, toBool},
		"to_int":         {"t>i", CanFail, nil, toInt},
		"narrow":         {"ii>i", CanFail, nil, narrow},
		"to_exact_int":   {"t>i", CanFail, nil, toExactInt},
		"check_guess":    {"bt>b", CanFail, nil, checkGuess},
		"to_float":       {"t>f", CanFail, nil, toFloat},
		"to_decimal":     {"ti>d", CanFail, nil, func(c *Call) { setRounded(c, int(c.int(1))) }},
		"to_time":        {"t>w", CanFail, nil, func(c *Call) { c.setParsedTime(c.text(0), types.TimestampTZ) }},
		"to_local_time":  {"t>w", CanFail, nil, func(c *Call) { c.setParsedTime(WithoutOffset(c.text(0)), types.Timestamp) }},
		"to_date":        {"t>w", CanFail, nil, toDate},
		"to_infinity":    {"t>w", ReturnsNull, nil, toInfinity},
		"to_member_time": {"t>w", CanFail, nil, toMemberTime},
		"to_exact_date":  {"t>w", CanFail, nil, toExactDate},
		"to_duration":    {"t>s", CanFail, nil, func(c *Call) { c.setInt(int64(ops.DurationOf(&c.err, c.text(0)))) }},
		"to_json":        {"t>j", CanFail, nil, toJSON},
		"to_real":        {"f>f", CanFail, nil, toReal},
		"float_text":     {"fi>t", 0, nil, func(c *Call) { c.setAppended(types.AppendFloat(c.Out.Data, c.float(0), c.int(1) == 32)) }},
		"interval_text":  {"s>t", 0, nil, intervalText},
	}
}

func (c *Call) cannotConvert(to string) { c.fail("%w %.100q to %s", ops.ErrConvert, c.text(0), to) }

// WithoutOffset removes the UTC offset from the text of a timestamp. SQL ignores it for a type without a time zone.
func WithoutOffset(timestamp string) string {
	sign, colon := strings.LastIndexAny(timestamp, "+-"), strings.IndexByte(timestamp, ':')
	if colon < 0 || sign < colon || strings.Trim(timestamp[sign+1:], "0123456789: ") != "" {
		return timestamp
	}
	return strings.TrimSpace(timestamp[:sign])
}

func toBool(c *Call) {
	switch strings.ToLower(strings.TrimSpace(c.text(0))) {
	case "true", "t", "yes", "y", "1":
		c.setBool(true)
	case "false", "f", "no", "n", "0":
	default:
		c.cannotConvert("a boolean")
	}
}

func toInt(c *Call) {
	if n, err := text.Int(c.bytes(0), 64); err == nil {
		c.setInt(n)
	} else if v, ok := c.parse(types.Int64, "an integer"); ok {
		c.setInt(v.(int64))
	}
}

// parse handles the spellings that the fast parsers do not know.
func (c *Call) parse(t types.Type, name string) (types.Value, bool) {
	v, err := t.Parse(c.text(0))
	isValid := err == nil && !types.HasInfinity(v)
	if !isValid {
		c.cannotConvert(name)
	}
	return v, isValid
}

// narrow checks that an integer fits in the given number of bits.
func narrow(c *Call) {
	n, bits := c.int(0), c.int(1)
	if c.setInt(n); n>>uint64(bits-1) != n>>63 {
		c.fail("%w %d to an integer of %d bits; use BIGINT", ops.ErrConvert, n, bits)
	}
}

// toExactInt converts a member whose sampled values were all integers. Rounding a later value would hide the mistake.
func toExactInt(c *Call) {
	n, err := text.Int(c.bytes(0), 64)
	if c.setInt(n); err != nil {
		c.cannotConvert("an integer, which is the member's type in the first rows; read it with ->> and CAST")
	}
}

func toFloat(c *Call) {
	if f, err := text.Float(c.bytes(0), 64); err == nil {
		c.setFloat(f)
	} else if v, ok := c.parse(types.Float64, "a number"); ok {
		c.setFloat(v.(float64))
	}
}

// setRounded parses a number, and rounds halves away from zero.
func setRounded(c *Call, scale int) {
	if n, err := text.WideDecimal(c.bytes(0), scale); err == nil && n.Fits(plan.WideDigits) {
		c.Out.SetWide(c.row, n)
	} else if v, ok := c.parse(types.Decimal(types.MaxDigits, scale), "a decimal"); ok {
		c.Out.SetBig(c.row, v.(*big.Int))
	}
}

func toJSON(c *Call) {
	out := bytes.NewBuffer(c.Out.Data)
	if err := json.Compact(out, c.bytes(0)); err != nil {
		c.cannotConvert("JSON")
	}
	c.setAppended(out.Bytes())
}

func toReal(c *Call) {
	single := float64(float32(c.float(0)))
	if c.setFloat(single); math.IsInf(single, 0) && !math.IsInf(c.float(0), 0) {
		c.fail("%w %v to a real", ops.ErrConvert, c.float(0))
	}
}

func intervalText(c *Call) {
	out, days, rest := c.Out.Data, time.Duration(c.int(0))/day, time.Duration(c.int(0))%day
	if days.Abs() == 1 {
		out = fmt.Appendf(out, "%d day ", days)
	} else if days != 0 {
		out = fmt.Appendf(out, "%d days ", days)
	}
	if rest < 0 {
		out = append(out, '-')
	}
	if rest != 0 || days == 0 {
		out = time.Time{}.Add(rest.Abs()).AppendFormat(out, "15:04:05.999999999")
	}
	c.setAppended(bytes.TrimSuffix(out, []byte(" ")))
}

func toDate(c *Call) {
	if t, ok := WrittenDate(c.bytes(0)); ok {
		c.setTime(t)
	} else if v, ok := c.parse(types.Date, "a date"); ok {
		c.setTime(v.(time.Time))
	}
}

// toInfinity is null for any other text. The casts reject an infinity, because plans of version 4 rely on that.
func toInfinity(c *Call) {
	if t, ok := types.ParseInfinity(strings.TrimSpace(c.text(0))); ok {
		c.setTime(t)
	} else {
		c.setNull()
	}
}

func toMemberTime(c *Call) {
	if t, ok := types.InfinityNamed(c.text(0)); ok {
		c.setTime(t)
	} else {
		c.setParsedTime(c.text(0), types.TimestampTZ)
	}
}

func toExactDate(c *Call) {
	t, err := text.NestedTime([]byte(c.text(0)), time.DateOnly)
	if err != nil {
		c.err = fmt.Errorf("%w %.100q to a time: %w", ops.ErrConvert, c.text(0), err)
	}
	c.setTime(t)
}

// WrittenDate returns the date with which a timestamp of ISO 8601 starts. That need not be the date of its instant, as after 24:00.
func WrittenDate(timestamp []byte) (time.Time, bool) {
	timestamp = bytes.TrimSpace(timestamp)
	t, err := text.Time(timestamp, "")
	if end := bytes.IndexAny(timestamp, "Tt "); err == nil && end >= 0 {
		t, err = text.Time(timestamp[:end], "")
	}
	return t, err == nil
}

// setParsedTime tries the fast parser of ISO 8601 first.
func (c *Call) setParsedTime(s string, t types.Type) {
	c.setTime(ops.TimeOf(&c.err, s))
	if c.err == nil {
		return
	}
	if v, err := t.Parse(s); err == nil && !types.HasInfinity(v) {
		c.err = nil
		c.setTime(v.(time.Time))
	}
}
