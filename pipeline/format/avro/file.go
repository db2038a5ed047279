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

// maxBlock is the maximum size of a block in bytes, maxRows is the maximum number of rows in a block, and maxHeader
// is the maximum size of the file header in bytes.
const (
	maxBlock  = 128 << 20
	maxRows   = 16 << 20
	maxHeader = 16 << 20
)

const syncSize = 16

// file is an open Avro file with its parsed header.
type file struct {
	in     io.ReaderAt
	size   int64
	start  int64 // offset of the first block
	fields []field
	sync   []byte
	codec  string
	meta   map[string][]byte
	zstd   *zstd.Decoder
}

type field struct {
	name string
	*node
}

// open reads the file header. The caller must close the returned file.
func open(in io.ReaderAt, size int64) (*file, error) {
	for length := int64(64 << 10); ; length *= 4 {
		head := make([]byte, min(length, size))
		if _, err := in.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
			return nil, errs.WrapAs(errs.Unavailable, op, err)
		}
		if !bytes.HasPrefix(head, []byte(Magic)) {
			return nil, errs.E(errs.Invalid, op, "not an Avro file").
				WithHint("if the file contains text, set format=csv or format=jsonl on @source")
		}
		f, err := parseHeader(head)
		if errors.Is(err, errShort) && length < min(size, maxHeader) {
			continue
		}
		if err != nil {
			return nil, corruptError("file header", err)
		}
		f.in, f.size = in, size
		return f, nil
	}
}

// parseHeader parses the magic bytes, the metadata and the sync marker that ends each block.
// https://avro.apache.org/docs/1.12.0/specification/#object-container-files
func parseHeader(head []byte) (*file, error) {
	in := &input{b: head[len(Magic):]}
	meta := map[string][]byte{}
	in.items(func() {
		key := string(in.bytes())
		meta[key] = in.bytes()
	})
	f := &file{meta: meta, sync: in.take(syncSize), codec: string(meta["avro.codec"])}
	if in.err != nil {
		return nil, in.err
	}
	f.start = int64(len(head) - len(in.b))
	// Use a private schema cache, because type names are local to one file.
	schema, err := avro.ParseBytesWithCache(meta["avro.schema"], "", &avro.SchemaCache{})
	if err != nil {
		return nil, err
	}
	record, ok := schema.(*avro.RecordSchema)
	if !ok {
		return nil, errs.E(errs.Invalid, op, "the file contains values of type %s instead of records", schema.Type())
	}
	nodes := namedNodes{}
	nodes[record.FullName()] = &node{Kind: columns.NestedKind()}
	for _, x := range record.Fields() {
		f.fields = append(f.fields, field{x.Name(), nodes.node(x.Type())})
	}
	nodes.fillRecord(nodes[record.FullName()], record)
	switch f.codec {
	case "", "null", "deflate", "snappy", "bzip2", "xz":
	case "zstandard":
		if f.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxBlock)); err != nil {
			return nil, errs.E(errs.Internal, op, "%w", err)
		}
	default:
		return nil, errs.E(errs.Invalid, op, "unsupported compression codec %s", f.codec).
			WithHint("rewrite the file with the deflate, snappy, zstandard, bzip2 or xz codec")
	}
	return f, nil
}

func (f *file) close() {
	if f.zstd != nil {
		f.zstd.Close()
	}
}

// block describes a data block of a file.
type block struct {
	offset, size int64 // offset and size of the block's data
	rows         int
}

// blockAt returns the block at offset and the offset of the following block. It returns io.EOF at the end of the
// file. It verifies that the sync marker precedes offset, because both the header and every block end with the
// marker.
func (f *file) blockAt(offset int64) (b block, end int64, err error) {
	var head [syncSize + 2*binary.MaxVarintLen64]byte
	n, err := f.in.ReadAt(head[:min(int64(len(head)), f.size-offset+syncSize)], offset-syncSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return b, offset, errs.WrapAs(errs.Unavailable, op, err)
	}
	if n < syncSize || !bytes.Equal(head[:syncSize], f.sync) {
		return b, offset, corruptError(fmt.Sprintf("byte %d", offset), errors.New("sync marker not found"))
	}
	if offset == f.size {
		return b, offset, io.EOF
	}
	in := &input{b: head[syncSize:n]}
	rows, size := in.long(), in.long()
	b = block{offset: offset + int64(n-syncSize-len(in.b)), size: size, rows: int(rows)}
	end = b.offset + size + syncSize
	if in.err == nil && (size < 0 || size > maxBlock || end > f.size) {
		in.err = errShort
	}
	if in.err == nil && (rows < 0 || rows > maxRows) {
		in.err = errInvalidValue
	}
	if in.err != nil {
		return b, offset, corruptError(fmt.Sprintf("block at byte %d", offset), in.err)
	}
	return b, end, nil
}

// blockData reads and decompresses a block.
func (f *file) blockData(b block) ([]byte, error) {
	raw := make([]byte, b.size)
	if _, err := f.in.ReadAt(raw, b.offset); err != nil && !errors.Is(err, io.EOF) {
		return nil, errs.WrapAs(errs.Unavailable, op, err)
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
	case "snappy": // the data is followed by a checksum
		if len(raw) < 4 {
			return nil, errShort
		}
		raw, sum := raw[:len(raw)-4], binary.BigEndian.Uint32(raw[len(raw)-4:])
		if n, err := snappy.DecodedLen(raw); err != nil || n > maxBlock {
			return nil, errors.Join(err, errTooLarge)
		}
		out, err := snappy.Decode(nil, raw)
		if err == nil && crc32.ChecksumIEEE(out) != sum {
			err = errors.New("checksum mismatch")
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
		return nil, errTooLarge
	}
	return out, err
}
