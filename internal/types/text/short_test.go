package text

import (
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
