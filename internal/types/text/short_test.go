package text

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestAppendInt(t *testing.T) {
	check := func(v int64) {
		if got := string(AppendInt([]byte("x"), v)); got != "x"+strconv.FormatInt(v, 10) {
			t.Fatalf("AppendInt(\"x\", %d) = %s, want x%d", v, got, v)
		}
	}
	for v := range int64(10_002) {
		check(v - 1)
		check(v*10_000 + 9_999 - v)
	}
	rapid.Check(t, func(t *rapid.T) { check(rapid.Int64().Draw(t, "v")) })
}

func TestAppendDate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		day := time.Unix(rapid.Int64Range(-1e11, 3e11).Draw(t, "seconds"), 5).UTC()
		if got := string(AppendTime(nil, day, time.DateOnly)); got != day.Format(time.DateOnly) {
			t.Fatalf("AppendTime(%v) = %s, want %s", day, got, day.Format(time.DateOnly))
		}
	})
}

// ShortDate agrees with Time on every day of some years, on the days that they lack, and on damaged text.
func TestShortDate(t *testing.T) {
	check := func(date []byte) {
		seconds, size := ShortDate(date)
		want, err := Time(date, time.DateOnly)
		if isParsed := size == len(date); isParsed != (err == nil && want.Year() > 0) || isParsed && seconds != want.Unix() {
			t.Fatalf("ShortDate(%q) = %d, %d; want %d, %v", date, seconds, size, want.Unix(), err)
		}
	}
	for _, year := range []int{0, 1, 4, 100, 1900, 1969, 1970, 2000, 2023, 2024, 9999} {
		for i := range 14 * 33 {
			check(fmt.Appendf(nil, "%04d-%02d-%02d", year, i/33, i%33))
		}
	}
	for i := range 10 * 256 {
		date := []byte("1999-11-11")
		date[i/256] = byte(i)
		check(date)
	}
}
