package columns

import (
	"math"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// TimeKind returns the kind for timestamps that a file stores as a count of unit since 1970. For zone, see
// plan.Storage.
func TimeKind(unit time.Duration, zone string) Kind {
	k := KindOf("time")
	k.UnitsPerSecond, k.Stored = int64(time.Second/unit), plan.Storage{Unit: unit, Zone: zone}.Stored("time")
	return k
}

// DurationKind returns the kind for durations or times of day that a file stores as a count of unit. Values always
// holds nanoseconds; see Nanoseconds.
func DurationKind(unit time.Duration, zone string) Kind {
	k := KindOf("duration")
	k.Stored = plan.Storage{Unit: unit, Zone: zone}.Stored("duration")
	return k
}

// Nanoseconds converts a duration of n units to the representation of Values. It panics on overflow. Readers turn
// that panic into an error, as they do for every value that is invalid for its column.
func Nanoseconds(n int64, unit time.Duration) uint64 {
	if n > math.MaxInt64/int64(unit) || n < math.MinInt64/int64(unit) {
		panic("duration exceeds 292 years")
	}
	return uint64(n * int64(unit))
}

// Field returns a pipeline field that can hold every value of the kind.
func (k *Kind) Field(name string) plan.Field {
	return plan.Field{Name: name, Type: k.Type, Layout: k.Layout, Stored: k.Stored}
}

// WithoutSeconds returns the storage of f in a format whose coarsest time unit is the millisecond.
func WithoutSeconds(f *plan.Field) plan.Storage {
	s := f.Storage()
	s.Unit = min(s.Unit, time.Millisecond)
	return s
}

// ToEpochUnits converts a timestamp to a count of unit since 1970. The caller must have checked with columns.CheckRows that
// the result fits.
func ToEpochUnits(sec uint64, nsec uint32, unit time.Duration) int64 {
	if types.AreInfinite(int64(sec)) {
		return int64(sec) / types.InfiniteSeconds * math.MaxInt64
	}
	return int64(sec)*int64(time.Second/unit) + int64(nsec/uint32(unit))
}

// CannotStore implements format.Def.CannotStore for formats that use CheckRows.
func CannotStore(f plan.Field) bool { return f.Type == "time" }
