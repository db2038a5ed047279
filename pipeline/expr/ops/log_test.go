package ops

import (
	"math"
	"testing"
)

func TestLogOfSmallestFloat(t *testing.T) {
	const least = math.SmallestNonzeroFloat64
	if ln, lg := Log(least), Log10(least); math.Abs(ln+744.4400719213812) > 1e-9 || math.Abs(lg+323.3062153431158) > 1e-9 {
		t.Errorf("Log, Log10 of the smallest float = %v, %v; want -744.44…, -323.30…", ln, lg)
	}
}

// The wanted values are those of the GNU C library.
func TestDigitsNearOne(t *testing.T) {
	const x = 0.9999999958776927
	for name, tt := range map[string]struct{ got, want float64 }{
		"acos(x)":       {Acos(x), 9.079985986933496e-05},
		"acos(-x)":      {Acos(-x), 3.141501853729924},
		"acos(1)":       {Acos(1), 0},
		"acos(-1)":      {Acos(-1), math.Pi},
		"asin(x)":       {Asin(x), 1.5707055269350272},
		"asin(-1)":      {Asin(-1), -math.Pi / 2},
		"log2, above 1": {Log2(1.0000000001), 1.4426951601859516e-10},
		"log2, below 1": {Log2(0.9999999999), -1.442695160330221e-10},
		"log2(1)":       {Log2(1), 0},
	} {
		if !(math.Abs(tt.got-tt.want) <= 4e-16*math.Abs(tt.want)) {
			t.Errorf("%s = %v, want %v", name, tt.got, tt.want)
		}
	}
	if got := Acos(1.001); !math.IsNaN(got) {
		t.Errorf("acos(1.001) = %v, want NaN", got)
	}
}
