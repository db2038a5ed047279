package endless

import (
	"testing"

	apiv1 "github.com/runink/runink/api/runink/v1"
)

func TestFallsBehind(t *testing.T) {
	for name, c := range map[string]struct {
		lag         func(i int) int
		stuck, want bool
	}{
		"it grows":             {lag: func(i int) int { return 10*i + i%3*20 }, want: true},
		"a sink is away":       {lag: func(int) int { return 0 }, stuck: true, want: true},
		"it catches up":        {lag: func(i int) int { return 1000 - i }},
		"it goes up and down":  {lag: func(i int) int { return 50 + i%4 }},
		"rows have just begun": {lag: func(i int) int { return 50 * (i / 20) }},
	} {
		var history []point
		for i := range behindPoints {
			history = append(history, point{StreamPoint: &apiv1.StreamPoint{Lag: int64(c.lag(i))}, stuck: c.stuck})
		}
		if fallsBehind(history) != c.want || fallsBehind(history[1:]) {
			t.Errorf("%s: want %t, and not before %s", name, c.want, behindFor)
		}
	}
}
