package columns

import (
	"math"
	"time"

	"github.com/runink/runink/internal/plan"
)

// TimeKind returns the kind of times that a file counts in a unit since 1970. zone is that of plan.Storage.
func TimeKind(unit time.Duration, zone string) Kind {
	k := KindOf("time")
	k.Second, k.Stored = int64(time.Second/unit), plan.Storage{Unit: unit, Zone: zone}.Stored("time")
	return k
}

// DurationKind returns the kind of durations or times of day that a file counts in a unit. Values have nanoseconds:
// see Nanoseconds.
func DurationKind(unit time.Duration, zone string) Kind {
	k := KindOf("duration")
	k.Stored = plan.Storage{Unit: unit, Zone: zone}.Stored("duration")
	return k
}

// Nanoseconds returns a duration of n units as Values has it. It panics if there is none: readers make an error of that,
// as of all values that their columns cannot have.
func Nanoseconds(n int64, unit time.Duration) uint64 {
	if n > math.MaxInt64/int64(unit) || n < math.MinInt64/int64(unit) {
		panic("a duration has more than 292 years")
	}
	return uint64(n * int64(unit))
}

// Field returns the column of a pipeline that has all values of the kind.
func (k *Kind) Field(name string) plan.Field {
	return plan.Field{Name: name, Type: k.Type, Layout: k.Layout, Stored: k.Stored}
}

// WithoutSeconds returns how a format that has no unit of seconds stores a field.
func WithoutSeconds(f *plan.Field) plan.Storage {
	s := f.Storage()
	s.Unit = min(s.Unit, time.Millisecond)
	return s
}

// Count returns a time in a unit since 1970. Refuse has found that it fits.
func Count(sec uint64, nsec uint32, unit time.Duration) int64 {
	return int64(sec)*int64(time.Second/unit) + int64(nsec/uint32(unit))
}

// Lacks is format.Def's for the formats that use Refuse.
func Lacks(f plan.Field) bool { return f.Type == "time" }
