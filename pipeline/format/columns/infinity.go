package columns

import (
	"math"

	"github.com/runink/runink/internal/types"
)

// Files follow DuckDB: the greatest number of a date or a timestamp is infinity, and its negation is -infinity.

// SecondsOfDay converts days since 1970 to a Unix time.
func SecondsOfDay(day int64) int64 {
	if day == math.MaxInt32 || day == -math.MaxInt32 {
		return day / math.MaxInt32 * types.InfiniteSeconds
	}
	return day * 86400
}

// ToEpochDays is the inverse of SecondsOfDay. It rounds down.
func ToEpochDays(sec int64) int64 {
	if types.AreInfinite(sec) {
		return sec / types.InfiniteSeconds * math.MaxInt32
	}
	return DayOf(sec)
}

// isInfinite reports whether the number n in a file stands for an infinite timestamp.
func (k *Kind) isInfinite(n int64) bool {
	return (n == math.MaxInt64 || n == -math.MaxInt64) && !k.isAlwaysFinite
}

// SecondsOfTimestamp converts a timestamp that is infinite, or whose unit is the second, to a Unix time.
func SecondsOfTimestamp(n int64) int64 {
	if n == math.MaxInt64 || n == -math.MaxInt64 {
		return n / math.MaxInt64 * types.InfiniteSeconds
	}
	return n
}

// restoreInfinities corrects the infinite timestamps among those that divideTimes has split.
func (k *Kind) restoreInfinities(seconds, nanos []int64) {
	limit := math.MaxInt64 / k.UnitsPerSecond
	for i, s := range seconds {
		if uint64(s+limit) < uint64(2*limit) {
			continue
		}
		if n := s*k.UnitsPerSecond + nanos[i]/(1e9/k.UnitsPerSecond); k.isInfinite(n) {
			seconds[i] = SecondsOfTimestamp(n)
			nanos[i] = 0
		}
	}
}
