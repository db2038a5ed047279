package iceberg

import (
	"math"
	"testing"
)

func TestPartitionOutOfRange(t *testing.T) {
	for _, tc := range []struct{ typ, transform, fits, overflows string }{
		{"int", "truncate(10000, x)", "-2147480000", "-2147480001"},
		{"long", "truncate(10, x)", "-9223372036854775800", "-9223372036854775808"},
		{"int", "truncate(3, x)", "2147483647", "-2147483648"},
	} {
		f := newTable(t, "partition_by="+tc.transform)
		f.write("x:" + tc.typ + ";" + tc.fits)
		f.refused(f.publish(f.publication("x:"+tc.typ+";"+tc.overflows)), "partition field x_truncate")
		f.want(tc.fits)
	}
}

func TestHourOutOfRange(t *testing.T) {
	type row struct {
		At int64 `parquet:"at,timestamp(microsecond)"`
	}
	f := newTable(t, "partition_by=hour(at)")
	f.check(publishRows(f, row{-1}, row{0}))
	f.refused(publishRows(f, row{math.MaxInt64 - 1}), "partition field at_hour")
	f.refused(publishRows(f, row{1 - math.MaxInt64}), "partition field at_hour")
}
