package iceberg

import (
	"context"
	"hash/maphash"
	"maps"

	"github.com/apache/iceberg-go/table/dv"
	"github.com/parquet-go/parquet-go"
)

// keyIndex holds the keys of an upsert, in buckets by hash. It finds them in a table with a partitioned hash join, so
// each data file is read at most once, however many keys there are.
type keyIndex struct {
	spill
	fields      []field
	bucketCount int
	seed        maphash.Seed
	filter      []byte // one bit for each hash, which keeps most of the table's keys out of the join
	encoded     []byte
}

// newKeyIndex returns an index for at most the given number of rows.
func newKeyIndex(t *table, fields []field, rows int64) *keyIndex {
	const rowsPerBucket, maxBuckets, filterBytesPerRow = 32, 4096, 64
	return &keyIndex{
		spill: spill{table: t}, fields: fields, bucketCount: int(min(1+rows/rowsPerBucket, maxBuckets)),
		seed: maphash.MakeSeed(), filter: make([]byte, 1+min(rows*filterBytesPerRow, int64(t.budget/4))),
	}
}

// locate returns a key's bucket, and its byte and bit in the filter.
func (x *keyIndex) locate(key parquet.Row) (bucket int, cell *byte, bit byte) {
	x.encoded = appendKey(x.encoded[:0], key)
	hash := maphash.Bytes(x.seed, x.encoded)
	return int(hash>>40) % x.bucketCount, &x.filter[hash/8%uint64(len(x.filter))], 1 << (hash % 8)
}

func (x *keyIndex) insert(ctx context.Context, position int64, key parquet.Row) error {
	bucket, cell, bit := x.locate(key)
	*cell |= bit
	return x.add(ctx, bucket, record{position: position, row: key})
}

// eachSuperseded visits the position of each row that a later row with the same key follows.
func (x *keyIndex) eachSuperseded(ctx context.Context, visit func(position int64) error) error {
	reader, err := x.open(ctx)
	for keys := newKeySet(x.fields); err == nil && reader.bucket < x.bucketCount; keys.reset() {
		err = reader.next(func(r record) error {
			if previous, found := keys.add(r.position, r.row); found {
				return visit(previous)
			}
			return nil
		})
	}
	return err
}

// keepDisjoint removes the files whose bounds allow one of the keys.
func (x *keyIndex) keepDisjoint(ctx context.Context, bounds map[string][]valueRange) error {
	const minKeys = 4096 // Buckets are combined, because each set of keys is compared with all files.
	reader, err := x.open(ctx)
	for keys := newKeySet(x.fields); err == nil && reader.bucket < x.bucketCount && len(bounds) > 0; {
		err = reader.next(keys.addRecord)
		if len(keys.positions) >= minKeys || reader.bucket == x.bucketCount {
			maps.DeleteFunc(bounds, func(_ string, ranges []valueRange) bool { return keys.overlaps(ranges) })
			keys.reset()
		}
	}
	return err
}

// matches holds the rows that have one of the keys, by the path of each searched data file. It has nil for a file
// without such rows.
type matches map[string]*dv.RoaringPositionBitmap

func (m matches) add(path string, position int64) {
	if m[path] == nil {
		m[path] = dv.NewRoaringPositionBitmap()
	}
	m[path].Set(uint64(position))
}

// search adds those of the table's current files to found that it lacks. After an error, found is invalid.
func (x *keyIndex) search(ctx context.Context, t *table, found matches) error {
	bounds := map[string][]valueRange{}
	err := t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
		if _, searched := found[f.FilePath()]; !searched {
			bounds[f.FilePath()] = t.rangesOf(f, x.fields)
		}
		return nil
	})
	if err != nil || len(bounds) == 0 {
		return err
	}
	if err := x.keepDisjoint(ctx, bounds); err != nil {
		return err
	}
	for path := range bounds {
		found[path] = nil
	}
	var paths []string
	candidates := &spill{table: t}
	defer candidates.reset(ctx)
	err = t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
		if _, searched := found[f.FilePath()]; searched {
			return nil
		}
		found[f.FilePath()], paths = nil, append(paths, f.FilePath())
		return t.scan(ctx, f, x.fields, allExcept(nil), func(position int64, key parquet.Row) error {
			if bucket, cell, bit := x.locate(key); *cell&bit != 0 {
				return candidates.add(ctx, bucket, record{len(paths) - 1, position, key})
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	return x.join(ctx, candidates, func(r record) {
		path := paths[r.origin]
		found.add(path, r.position)
	})
}

// join visits the candidates that are in the index.
func (x *keyIndex) join(ctx context.Context, candidates *spill, visit func(record)) error {
	build, err := x.open(ctx)
	if err != nil {
		return err
	}
	probe, err := candidates.open(ctx)
	for keys := newKeySet(x.fields); err == nil && probe.bucket < len(candidates.buckets); keys.reset() {
		if err := build.next(keys.addRecord); err != nil {
			return err
		}
		err = probe.next(func(r record) error {
			if keys.has(r.row) {
				visit(r)
			}
			return nil
		})
	}
	return err
}
