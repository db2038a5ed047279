package main

import (
	"math"
	"time"
	"unicode/utf8"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
)

// rangesOf returns the bounds of some fields in a file. Bounds that are missing or implausible are null, so that they
// exclude nothing.
func (t *table) rangesOf(file iceberg.DataFile, fields []field) []valueRange {
	lower, upper := file.LowerBoundValues(), file.UpperBoundValues()
	ranges := make([]valueRange, len(fields))
	for i, f := range fields {
		low, high := decodeBound(&f.Type, lower[f.ID]), decodeBound(&f.Type, upper[f.ID])
		if !low.IsNull() && !high.IsNull() && f.Type.compare(low, high) <= 0 {
			ranges[i] = valueRange{low, high}
		} else if f.Type.unit() > 0 {
			ranges[i] = t.partitionRange(file, f)
		}
	}
	return ranges
}

func decodeBound(t *dataType, b []byte) parquet.Value {
	v, err := t.fromBinary(b)
	// Writers disagree on whether UUIDs compare as signed or unsigned numbers.
	if err != nil || b == nil || t.kind == "uuid" || t.kind == "string" && !utf8.Valid(b) || t.isFloat() && math.IsNaN(floatOf(v)) {
		return parquet.Value{}
	}
	return v
}

// partitionRange returns the bounds that a file's year, month, day or hour implies for a date or timestamp.
func (t *table) partitionRange(file iceberg.DataFile, f field) valueRange {
	for _, p := range t.spec(int(file.SpecID())).FieldsBySourceID(f.ID) {
		step, isTime := map[string][4]int{"year": {0: 1}, "month": {1: 1}, "day": {2: 1}, "hour": {3: 1}}[p.Transform.String()]
		v, err := partitionValue(file, p, &dataType{kind: "int"})
		if !isTime || err != nil || v.IsNull() || v.Int32() <= 0 { // early writers were off by one before 1970
			continue
		}
		start := func(n int) (parquet.Value, error) {
			return f.Type.fromTime(time.Date(1970+n*step[0], time.Month(1+n*step[1]), 1+n*step[2], n*step[3], 0, 0, 0, time.UTC).Unix(), time.Second)
		}
		low, lowErr := start(int(v.Int32()))
		next, nextErr := start(int(v.Int32()) + 1)
		if high, err := f.Type.fromInteger(integerOf(next) - 1); err == nil && lowErr == nil && nextErr == nil {
			return valueRange{low, high}
		}
	}
	return valueRange{}
}
