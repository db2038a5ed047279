package sqlfn

import (
	"math"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/expr/stored"
)

const day = 24 * time.Hour

func timeFunctions() map[string]*Func {
	zone := func(name string) (any, error) { return types.Zone(name) }
	return map[string]*Func{
		"make_timestamp": {"iiiiif>w", CanFail, nil, makeTimestamp},
		"from_epoch":     {"ii>w", CanFail, nil, fromEpoch},
		"periods":        {"wi>i", CanFail, nil, func(c *Call) { c.setInt(floorDiv(c.unixMicro(0), max(c.int(1), 1))) }},
		"nanosecond":     {"w>i", 0, nil, func(c *Call) { c.setInt(c.Args[0].High(c.row)) }},
		"nanoseconds":    {"s>i", 0, nil, func(c *Call) { c.setInt(c.int(0)) }},
		"multiply":       {"si>s", CanFail, nil, func(c *Call) { c.setInt(ops.MulInt(&c.err, c.int(0), c.int(1))) }},
		"scale": {"sf>s", CanFail, nil, func(c *Call) {
			c.setMicroseconds(ops.IntOf(&c.err, math.RoundToEven(float64(c.int(0)/1e3)*c.float(1))))
		}},
		"date_bin":     {"sww>w", CanFail, nil, dateBin},
		"month_bin":    {"iw>w", CanFail, nil, monthBin},
		"local":        {"wt>w", 0, zone, func(c *Call) { c.setTime(types.ClockIn(c.time(0), c.prepared.(*time.Location))) }},
		"utc":          {"wt>w", 0, zone, func(c *Call) { c.setTime(types.InstantIn(c.time(0), c.prepared.(*time.Location))) }},
		"add_days":     {"wi>w", CanFail | TakesInfinity, nil, addDays},
		"time_text":    {"wi>t", TakesInfinity, nil, timeText},
		"iso_text":     {"w>t", TakesInfinity, nil, func(c *Call) { c.setText(stored.Format(types.Timestamp, c.time(0))) }},
		"strftime":     {"wt>t", TakesInfinity, percentFormat, strftime},
		"to_char":      {"wt>t", 0, templateFormat, formatTime},
		"strptime":     {"tt>w", CanFail, forParsing(percentFormat), percentConventions.parse},
		"to_timestamp": {"tt>w", CanFail, forParsing(templateFormat), storedConventions.parse},
		"parse_time":   {"tt>w", CanFail, forParsing(templateFormat), templateConventions.parse},
	}
}

func (c *Call) setMicroseconds(n int64) { c.setInt(ops.MulInt(&c.err, n, 1e3)) }

// floorDiv divides by a positive number, and rounds down.
func floorDiv(a, b int64) int64 { return a/b + a%b>>63 }

// validTime is like time.Date, but does not accept parts that are out of range.
func validTime(year, month, day, hour, minute int, seconds time.Duration) (_ time.Time, ok bool) {
	t := time.Date(year, time.Month(month), day, hour, minute, 0, 0, time.UTC)
	return t.Add(seconds), year >= 0 && year <= 9999 && int(t.Month()) == month && t.Day() == day && t.Hour() == hour && t.Minute() == minute && seconds >= 0 && seconds < time.Minute
}

func makeTimestamp(c *Call) {
	seconds := ops.MulInt(&c.err, ops.IntOf(&c.err, math.Round(c.float(5)*1e6)), 1e3)
	t, ok := validTime(int(c.int(0)), int(c.int(1)), int(c.int(2)), int(c.int(3)), int(c.int(4)), time.Duration(seconds))
	if c.setTime(t); !ok {
		c.fail("%d-%02d-%02d %02d:%02d:%02v is not a valid time", c.int(0), c.int(1), c.int(2), c.int(3), c.int(4), c.float(5))
	}
}

// fromEpoch converts a number of units since 1970. The second argument is the number of units in a second.
func fromEpoch(c *Call) {
	n, units := c.int(0), max(c.int(1), 1)
	c.setTime(ops.FromUnix(&c.err, n/units).Add(time.Duration(n % units * (1e9 / units))))
}

func addDays(c *Call) {
	if types.AreInfinite(c.int(0)) { // No number of days is too large for it.
		c.setInt(c.int(0))
		return
	}
	const secondsPerDay = int64(day / time.Second)
	days := ops.AddInt(&c.err, floorDiv(c.int(0), secondsPerDay), c.int(1))
	if !types.IsDayInRange(days) {
		c.fail("the date is %w", types.ErrRange)
	}
	c.setInt(days * secondsPerDay)
}

// timeText is the cast to text. Its second argument is 0 for a date, 1 for a timestamp, and 2 for one with a zone.
func timeText(c *Call) {
	t := c.time(0)
	typ := [...]types.Type{types.Date, types.Timestamp, types.TimestampTZ}[min(uint64(c.int(1)), 2)]
	c.setAppended(typ.AppendTime(c.Out.Data, t))
}

func strftime(c *Call) {
	if t := c.time(0); types.IsInfinite(t) {
		c.setText(types.InfinityName(t))
	} else {
		formatTime(c)
	}
}

// bin returns the start of the bin that contains x.
func (c *Call) bin(x, origin, width int64) int64 {
	if width <= 0 {
		c.fail("the interval must be above 0")
		return origin
	}
	sinceOrigin := ops.SubInt(&c.err, x, origin)
	return ops.AddInt(&c.err, origin, ops.MulInt(&c.err, floorDiv(sinceOrigin, width), width))
}

func dateBin(c *Call) {
	c.setTime(time.UnixMicro(c.bin(c.unixMicro(1), c.unixMicro(2), c.int(0)/1e3)))
}

func monthBin(c *Call) {
	origin := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	c.setTime(ops.AddMonths(&c.err, origin, c.bin(ops.MonthsBetween(origin, c.time(1)), 0, c.int(0))))
}

// unixMicro returns the microseconds since 1970. A date in a file can have too many.
func (c *Call) unixMicro(arg int) int64 {
	t := c.time(arg)
	micros := t.UnixMicro()
	if floorDiv(micros, 1e6) != t.Unix() {
		c.fail("the year %d is out of range for a timestamp", t.Year())
	}
	return micros
}
