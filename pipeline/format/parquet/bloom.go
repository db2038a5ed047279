package parquet

import (
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/bloom"
	"github.com/parquet-go/parquet-go/encoding/thrift"

	"github.com/runink/runink/pipeline/vector"
)

// bloomFilter is the Bloom filter of a column chunk. It implements vector.ValueSet.
// https://github.com/apache/parquet-format/blob/master/BloomFilter.md
type bloomFilter struct {
	in       io.ReaderAt
	offset   int64
	physical parquet.Kind
}

// bloomFilter returns nil unless the hash of a value follows from the value in a vector.
// A remote file's filters are not used, because each test would cost two requests.
func (r *reader) bloomFilter(c *column, offset int64) vector.ValueSet {
	isHashable := c.kind.Type == "int32" || c.kind.Type == "int64" || c.kind.Type == "string" && c.kind.Stored == ""
	if r.isRemote || !isHashable || c.Form.Family != c.kind.Form.Family {
		return nil
	}
	return &bloomFilter{r.storage.in, offset, c.typ.Kind()}
}

// MayContain implements vector.ValueSet. A filter that cannot be read excludes nothing, so its row group is read.
func (f *bloomFilter) MayContain(v *vector.Vector) bool {
	hash, ok := f.hash(v)
	if !ok {
		return true
	}
	start, size := f.locate()
	if size < bloom.BlockSize || size%bloom.BlockSize != 0 {
		return true
	}
	found, err := bloom.CheckSplitBlock(io.NewSectionReader(f.in, start, size), size, hash)
	return found || err != nil
}

func (f *bloomFilter) hash(v *vector.Vector) (_ uint64, ok bool) {
	switch {
	case f.physical == parquet.ByteArray && v.Kind == vector.Text:
		return bloom.XXH64{}.Sum64(v.Bytes(0)), true
	case f.physical == parquet.Int32 && v.Kind == vector.Int:
		return bloom.XXH64{}.Sum64Uint32(uint32(v.N[0])), true
	case f.physical == parquet.Int64 && v.Kind == vector.Int:
		return bloom.XXH64{}.Sum64Uint64(uint64(v.N[0])), true
	}
	return 0, false
}

// locate returns the place of the filter's bits. size is 0 if the header is corrupt, or has an unknown algorithm, hash or
// compression.
func (f *bloomFilter) locate() (start, size int64) {
	defer func() {
		if recover() != nil { // compactReader panics on malformed input
			size = 0
		}
	}()
	var header [64]byte
	n, err := f.in.ReadAt(header[:], f.offset)
	if n == 0 && err != nil {
		return 0, 0
	}
	r := &compactReader{data: header[:n], typ: thrift.STRUCT}
	for id := range r.fields {
		if id == 1 {
			size = r.int()
			continue
		}
		for choice := range r.fields { // The other fields are unions, whose first member is the only one so far.
			if r.skip(0); choice != 1 {
				return 0, 0
			}
		}
	}
	return f.offset + int64(r.pos), size
}
