package iceberg

import (
	"bytes"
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
		} else if f.Type.isInteger() || f.Type.kind == "string" {
			ranges[i] = t.truncatedRange(file, f)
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

// truncatedRange returns the bounds that a file's truncate partition implies for an integer or a string.
func (t *table) truncatedRange(file iceberg.DataFile, f field) valueRange {
	for _, p := range t.spec(int(file.SpecID())).FieldsBySourceID(f.ID) {
		truncate, ok := p.Transform.(iceberg.TruncateTransform)
		if !ok || truncate.Width <= 0 {
			continue
		}
		low, err := partitionValue(file, p, &f.Type)
		switch width := int64(truncate.Width); {
		case err != nil || low.IsNull():
		case f.Type.isInteger():
			// A value that has wrapped around is not a multiple of the width.
			if high, err := f.Type.fromInteger(integerOf(low) + width - 1); err == nil && integerOf(low)%width == 0 && f.Type.compare(low, high) <= 0 {
				return valueRange{low, high}
			}
		case utf8.Valid(low.ByteArray()):
			prefix := bytes.Runes(low.ByteArray())
			if high := roundUp(append(prefix, 0), len(prefix), utf8.ValidRune); high != nil {
				return valueRange{low, parquet.ValueOf(string(high))}
			}
		}
	}
	return valueRange{}
}

// bucketOf returns the bucket of a field's values in a file. count is 0 if the bucket is unknown, or is that of nulls.
func (t *table) bucketOf(file iceberg.DataFile, f field) (number, count int32) {
	for _, p := range t.spec(int(file.SpecID())).FieldsBySourceID(f.ID) {
		bucket, ok := p.Transform.(iceberg.BucketTransform)
		if !ok || bucket.NumBuckets <= 0 || bucket.NumBuckets > math.MaxInt32 || file.NullValueCounts()[f.ID] > 0 {
			continue
		}
		v, err := partitionValue(file, p, &dataType{kind: "int"})
		if err == nil && !v.IsNull() {
			return v.Int32(), int32(bucket.NumBuckets)
		}
	}
	return 0, 0
}
