package eval

import (
	"time"

	"github.com/runink/runink/pipeline/vector"
)

// cachedDays is the number of consecutive days whose results liftByDay keeps, which is about eleven years.
const cachedDays = 1 << 12

// liftByDay lifts a function whose result depends only on the day of its argument. Most columns have few days, and a
// lookup costs far less than the calendar.
func liftByDay(a Value, f func(time.Time) int64) Value {
	const secondsPerDay = 24 * 60 * 60
	type entry struct{ day, result int32 }
	cache, r := new([cachedDays]entry), &result[int64]{kind: vector.Int}
	cache[0].result = int32(f(time.Unix(0, 0)))
	return func(s *Scope, rows []int32) *vector.Vector {
		v := a(s, rows)
		out := r.begin(s)
		for _, i := range rows {
			day := v.N[i] / secondsPerDay
			if v.N[i]%secondsPerDay < 0 {
				day--
			}
			e := &cache[day&(cachedDays-1)]
			if out[i] = int64(e.result); int64(e.day) != day {
				out[i] = f(v.Time(int(i)))
				if day == int64(int32(day)) {
					*e = entry{int32(day), int32(out[i])}
				}
			}
		}
		return passNulls(r.end(s, rows), v)
	}
}
