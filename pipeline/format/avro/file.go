package avro

import (
	"bytes"
	"compress/bzip2"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/hamba/avro/v2"
	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/format/unpack"
)

// maxBlock is how many bytes a block can have, maxRows how many rows, and maxHead how many bytes a header.
const (
	maxBlock = 128 << 20
	maxRows  = 16 << 20
	maxHead  = 16 << 20
)

const syncSize = 16

// file is what the header says.
type file struct {
	in     io.ReaderAt
	size   int64
	start  int64 // of the first block
	fields []field
	sync   []byte
	codec  string
	zstd   *zstd.Decoder
}

type field struct {
	name string
	*node
}

// open reads the header. The caller closes the file.
func open(in io.ReaderAt, size int64) (*file, error) {
	for length := int64(64 << 10); ; length *= 4 {
		head := make([]byte, min(length, size))
		if _, err := in.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
			return nil, errs.E(errs.Unavailable, op, "%w", err)
		}
		if !bytes.HasPrefix(head, []byte(Magic)) {
			return nil, errs.E(errs.Invalid, op, "the file is no Avro file").
				WithHint("if it holds text, say so: format=csv or format=jsonl on @source")
		}
		f, err := header(head)
		if errors.Is(err, errShort) && length < min(size, maxHead) {
			continue
		}
		if err != nil {
			return nil, damaged("its header", err)
		}
		f.in, f.size = in, size
		return f, nil
	}
}

// header reads magic bytes, metadata and the marker that ends each block.
// https://avro.apache.org/docs/1.12.0/specification/#object-container-files
func header(head []byte) (*file, error) {
	in := &input{b: head[len(Magic):]}
	meta := map[string][]byte{}
	in.items(func() {
		key := string(in.bytes())
		meta[key] = in.bytes()
	})
	f := &file{sync: in.take(syncSize), codec: string(meta["avro.codec"])}
	if in.err != nil {
		return nil, in.err
	}
	f.start = int64(len(head) - len(in.b))
	// A cache of our own: names of one file mean nothing in another.
	schema, err := avro.ParseBytesWithCache(meta["avro.schema"], "", &avro.SchemaCache{})
	if err != nil {
		return nil, err
	}
	record, ok := schema.(*avro.RecordSchema)
	if !ok {
		return nil, errs.E(errs.Invalid, op, "the file holds values of type %s and no records", schema.Type())
	}
	known := schemas{}
	known[record.FullName()] = &node{Kind: columns.NestedKind()}
	for _, x := range record.Fields() {
		f.fields = append(f.fields, field{x.Name(), known.node(x.Type())})
	}
	known.record(known[record.FullName()], record)
	switch f.codec {
	case "", "null", "deflate", "snappy", "bzip2", "xz":
	case "zstandard":
		if f.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxBlock)); err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err)
		}
	default:
		return nil, errs.E(errs.Invalid, op, "the file is compressed by %s, which this version cannot read", f.codec).
			WithHint("write it with the codec deflate, snappy, zstandard, bzip2 or xz")
	}
	return f, nil
}

func (f *file) close() {
	if f.zstd != nil {
		f.zstd.Close()
	}
}

// block is one that lies in a file.
type block struct {
	at, size int64 // its data
	rows     int
}

// next returns the block at an offset, and the offset behind it. io.EOF says that there is none. Whatever stands before a
// block ends with the marker.
func (f *file) next(at int64) (b block, end int64, err error) {
	var head [syncSize + 2*binary.MaxVarintLen64]byte
	n, err := f.in.ReadAt(head[:min(int64(len(head)), f.size-at+syncSize)], at-syncSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return b, at, errs.E(errs.Unavailable, op, "%w", err)
	}
	if n < syncSize || !bytes.Equal(head[:syncSize], f.sync) {
		return b, at, damaged(fmt.Sprintf("byte %d", at), errors.New("no block ends there"))
	}
	if at == f.size {
		return b, at, io.EOF
	}
	in := &input{b: head[syncSize:n]}
	rows, size := in.long(), in.long()
	b = block{at: at + int64(n-syncSize-len(in.b)), size: size, rows: int(rows)}
	if end = b.at + size + syncSize; in.err == nil && (size < 0 || size > maxBlock || end > f.size) {
		in.err = errShort
	}
	if in.err == nil && (rows < 0 || rows > maxRows) {
		in.err = errValue
	}
	if in.err != nil {
		return b, at, damaged(fmt.Sprintf("the block at byte %d", at), in.err)
	}
	return b, end, nil
}

// data returns a block, decompressed.
func (f *file) data(b block) ([]byte, error) {
	raw := make([]byte, b.size)
	if _, err := f.in.ReadAt(raw, b.at); err != nil && !errors.Is(err, io.EOF) {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	switch f.codec {
	case "deflate":
		r := flate.NewReader(bytes.NewReader(raw))
		out, err := readBlock(r)
		return out, errors.Join(err, r.Close())
	case "bzip2":
		return readBlock(bzip2.NewReader(bytes.NewReader(raw)))
	case "xz":
		return readBlock(unpack.NewXZ(bytes.NewReader(raw)))
	case "snappy": // with a checksum behind it
		if len(raw) < 4 {
			return nil, errShort
		}
		raw, sum := raw[:len(raw)-4], binary.BigEndian.Uint32(raw[len(raw)-4:])
		if n, err := snappy.DecodedLen(raw); err != nil || n > maxBlock {
			return nil, errors.Join(err, errLarge)
		}
		out, err := snappy.Decode(nil, raw)
		if err == nil && crc32.ChecksumIEEE(out) != sum {
			err = errors.New("the checksum differs")
		}
		return out, err
	case "zstandard":
		return f.zstd.DecodeAll(raw, nil)
	}
	return raw, nil
}

func readBlock(r io.Reader) ([]byte, error) {
	out, err := io.ReadAll(io.LimitReader(r, maxBlock+1))
	if len(out) > maxBlock {
		return nil, errLarge
	}
	return out, err
}
