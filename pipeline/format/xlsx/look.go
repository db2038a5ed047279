package xlsx

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// look is what the format of a cell says of its number. A workbook has dates and times only as numbers of days.
type look struct {
	date, clock bool
	elapsed     bool // the clock goes on beyond 24 hours
	// mask is that of a code such as 00000 or 00000-0000, whose digits are padded with zeros. shortMask replaces it for
	// numbers that fit, as in the format for American ZIP codes of both lengths.
	mask, shortMask string
}

// lookOf takes the number of a format, and its code unless it is built in (ECMA-376, part 1, 18.8.30).
func lookOf(id, code string) look {
	if code == "" {
		switch n, _ := strconv.Atoi(id); { // without a number it is the general format, 0
		case n == 22:
			return look{date: true, clock: true}
		case 18 <= n && n <= 21, 45 <= n && n <= 47, n == 32, n == 33:
			return look{clock: true, elapsed: n == 46}
		case 14 <= n && n <= 17, 27 <= n && n <= 36, 50 <= n && n <= 58:
			return look{date: true}
		}
		return look{}
	}
	first, rest, _ := strings.Cut(code, ";")
	if short, conditional := strings.CutPrefix(first, "[<="); conditional {
		_, short, _ = strings.Cut(short, "]")
		if l := (look{mask: maskOf(rest), shortMask: maskOf(short)}); l.mask != "" && l.shortMask != "" {
			return l
		}
	} else if mask := maskOf(first); mask != "" {
		return look{mask: mask}
	}
	letters, elapsed := lettersOf(strings.ToLower(code))
	// A format with places for digits is that of a number, whatever letters its unit has. Only seconds have such places, too.
	for _, fraction := range []string{"s.000", "s.00", "s.0"} {
		letters = strings.ReplaceAll(letters, fraction, "s")
	}
	if letters, _, _ = strings.Cut(letters, ";"); strings.ContainsAny(letters, "0#?") || strings.Contains(letters, "general") {
		return look{}
	}
	l := look{clock: elapsed || strings.ContainsAny(letters, "hs"), elapsed: elapsed}
	l.date = !elapsed && (strings.ContainsAny(letters, "yd") || !l.clock && strings.Contains(letters, "m"))
	return l
}

// maskOf returns a format as zeros and the signs between them, or "" unless it is that of a code.
func maskOf(code string) string {
	mask := strings.NewReplacer(`\`, "", `"`, "").Replace(code)
	between := strings.Trim(mask, "0")
	if len(mask) > 30 || !strings.HasPrefix(strings.TrimPrefix(mask, "("), "00") || !strings.HasSuffix(mask, "0") || strings.Trim(between, "0-() /") != "" {
		return ""
	}
	return mask
}

// masked writes a number into a mask. Digits that have no place stand before the first one.
func masked(mask string, n int64) string {
	digits := fmt.Sprintf("%0*d", strings.Count(mask, "0"), n)
	out, first := []byte(mask), strings.IndexByte(mask, '0')
	for i := len(out) - 1; i >= first; i-- {
		if out[i] == '0' {
			out[i], digits = digits[len(digits)-1], digits[:len(digits)-1]
		}
	}
	return mask[:first] + digits + string(out[first:])
}

// lettersOf returns the code of a format without its literal texts, colours and conditions, and whether it shows elapsed time.
func lettersOf(code string) (letters string, elapsed bool) {
	var out strings.Builder
	for code != "" {
		c := code[0]
		switch code = code[1:]; c {
		case '"':
			_, code, _ = strings.Cut(code, `"`)
		case '\\', '_', '*':
			code = code[min(1, len(code)):]
		case '[':
			var within string
			if within, code, _ = strings.Cut(code, "]"); within != "" && strings.Trim(within, "hms") == "" {
				out.WriteString(within)
				elapsed = true
			}
		default:
			out.WriteByte(c)
		}
	}
	return out.String(), elapsed
}

// lastDay is beyond the year 9999, where the dates of a workbook end.
const lastDay = 2958466

// value returns the cell that has a number.
func (l look) value(stored string, from1904 bool) (value, bool) {
	n, err := strconv.ParseFloat(stored, 64)
	if err != nil || math.IsInf(n, 0) || math.IsNaN(n) {
		return value{}, false
	}
	// A day has fewer digits than a float, so the time is rounded to what Excel shows at most.
	ms := int64(math.Round(math.Abs(n) * 24 * 60 * 60 * 1000))
	switch whole, err := strconv.ParseInt(stored, 10, 64); {
	case l.date && n >= 0 && n < lastDay:
		return l.day(ms, from1904), true
	case l.clock && !l.date && math.Abs(n) < lastDay:
		s := fmt.Sprintf("%02d:%02d:%02d.%03d", ms/3_600_000, ms/60_000%60, ms/1000%60, ms%1000)
		if n < 0 {
			s = "-" + s
		}
		v := value{text: strings.TrimSuffix(s, ".000"), kind: clock}
		if l.elapsed || n < 0 || n > 1 {
			v.kind = elapsed
		}
		return v, true
	case err == nil && whole >= 0 && l.mask != "":
		mask := l.mask
		if len(stored) <= strings.Count(l.shortMask, "0") {
			mask = l.shortMask
		}
		return value{text: masked(mask, whole), kind: code, number: strconv.FormatInt(whole, 10)}, true
	case err == nil:
		return value{text: strconv.FormatInt(whole, 10)}, true
	case math.Abs(n) < 1<<53:
		return value{text: strconv.FormatFloat(n, 'f', -1, 64)}, true // Excel stores 1.1 as 1.1000000000000001
	}
	return value{text: strconv.FormatFloat(n, 'e', -1, 64)}, true
}

func (l look) day(ms int64, from1904 bool) value {
	const day = 24 * 60 * 60 * 1000
	begin := time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC)
	switch {
	case from1904:
		begin = time.Date(1904, 1, 1, 0, 0, 0, 0, time.UTC)
	case ms/day == 60: // Excel counts a day that did not exist
		return value{text: "1900-02-29", kind: date}
	case ms/day < 60:
		begin = begin.AddDate(0, 0, 1)
	}
	layout := "2006-01-02T15:04:05.999"
	if !l.clock && ms%day == 0 {
		layout = time.DateOnly
	}
	return value{text: time.UnixMilli(begin.UnixMilli() + ms).UTC().Format(layout), kind: date}
}
