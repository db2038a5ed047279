// Package frame defines the binary encoding of rows outside a worker's memory. The same encoding is used on edges,
// in spools and in checkpoints.
//
// A frame consists of a header of HeaderSize bytes and a body. All numbers are little-endian. The checksum (CRC-32C,
// Castagnoli) covers the body and the header, except for the checksum field itself. The body of a data frame holds
// the schema's columns in order, followed by the rows' origins and original bytes if the corresponding flags are
// set:
//
//	int int64 uint uint64 float64 duration    8 bytes per row
//	int32 uint32 float32                      4 bytes per row
//	int16 uint16                              2 bytes per row
//	int8 uint8 bool                           1 byte per row
//	time                                      8 bytes per row of Unix seconds, then 4 per row of nanoseconds
//	string                                    4 bytes per row of length, then all the bytes
//
// A nullable column starts with one byte per row, which is 1 if the value is null. The value itself is then zero.
// Origins are 8-byte offsets, and the original bytes are encoded as a string column.
//
// Barriers and watermarks are separate frame kinds in every version of the format. Frames come from other processes,
// so Parse and Cols reject malformed input and never allocate more memory than a valid frame of that size could need.
package frame

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// HeaderSize is the length of a header, and MaxBody is the maximum length of a body, in bytes.
const (
	HeaderSize = 64
	MaxBody    = 256 << 20

	magic   = 0x464b4e52 // "RNKF"
	version = 1
)

// Kind identifies what a frame carries.
type Kind uint8

// The frame kinds.
const (
	Data      Kind = 1 // rows; a non-zero Mark identifies where the sender keeps their original records
	Barrier   Kind = 2 // checkpoint barrier; Mark is its number
	Watermark Kind = 3 // Mark is Unix nanoseconds
	End       Kind = 4 // nothing follows; Mark is the number of rows sent
	Records   Kind = 5 // original records that the receiver requested; Seq is the request number
	Last      Kind = 6 // only Records and End frames follow; Mark is the number of rows sent
)

// Back is a message from the receiver of an edge to its sender. It is encoded as four little-endian 64-bit words.
type Back [4]uint64

// Flags of data frames.
const (
	HasOrigins uint16 = 1 << 0
	HasRaw     uint16 = 1 << 1 // implies HasOrigins
	Partial    uint16 = 1 << 2 // the body holds a partial result for the consuming step instead of the schema's columns
	HasMarks   uint16 = 1 << 3 // the last column holds the watermark of each row's split, 8 bytes per row
	HasFiles   uint16 = 1 << 4 // the body starts with the names of the files that the rows came from
	Retracts   uint16 = 1 << 5 // the rows retract earlier rows
)

// Header describes a frame. Run, Edge and Epoch form a fencing token: a receiver rejects frames from another run or
// edge, or from an older epoch.
type Header struct {
	Kind   Kind
	Flags  uint16
	Body   uint32 // length of the body; set by Seal
	Schema uint64 // first 8 bytes of the schema's digest
	Seq    uint64 // index of the chunk within the split
	Split  uint32
	Rows   uint32
	Mark   int64
	Epoch  uint64
	Run    uint32 // RunHash of the run ID
	Edge   uint32
}

// Errors for invalid frames. Test for them with errors.Is.
var (
	ErrMalformed = errors.New("malformed frame")
	ErrChecksum  = errors.New("frame checksum mismatch")
)

// castagnoli returns the checksum table. Package crc32 builds and caches the table on the first call. Building it at
// initialization would slow the start of every slice, and most slices never handle a frame.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// RunHash returns the short form of a run ID that is stored in a header.
func RunHash(run string) uint32 { return crc32.Checksum([]byte(run), castagnoli()) }

// Append appends a frame header to dst. The caller then appends the body and finishes the frame by calling Seal with
// the header's offset.
func Append(dst []byte, h Header) []byte {
	var b [HeaderSize]byte
	le := binary.LittleEndian
	le.PutUint32(b[0:], magic)
	b[4] = version
	b[5] = byte(h.Kind)
	le.PutUint16(b[6:], h.Flags)
	le.PutUint64(b[16:], h.Schema)
	le.PutUint64(b[24:], h.Seq)
	le.PutUint32(b[32:], h.Split)
	le.PutUint32(b[36:], h.Rows)
	le.PutUint64(b[40:], uint64(h.Mark))
	le.PutUint64(b[48:], h.Epoch)
	le.PutUint32(b[56:], h.Run)
	le.PutUint32(b[60:], h.Edge)
	return append(dst, b[:]...)
}

// Seal fills in the length and checksum of the frame in buf[start:]. It fails if the body is larger than MaxBody.
func Seal(buf []byte, start int) error {
	f := buf[start:]
	body := len(f) - HeaderSize
	if body > MaxBody {
		return fmt.Errorf("frame body of %d bytes exceeds %d", body, MaxBody)
	}
	binary.LittleEndian.PutUint32(f[8:], uint32(body))
	binary.LittleEndian.PutUint32(f[12:], checksum(f))
	return nil
}

func checksum(f []byte) uint32 {
	t := castagnoli()
	return crc32.Update(crc32.Update(0, t, f[:12]), t, f[16:])
}

// ParseHeader parses the header at the start of b without verifying the checksum.
func ParseHeader(b []byte) (Header, error) {
	le := binary.LittleEndian
	if len(b) < HeaderSize || le.Uint32(b) != magic {
		return Header{}, fmt.Errorf("%w: no header", ErrMalformed)
	}
	if b[4] != version {
		return Header{}, fmt.Errorf("%w: version %d, want %d", ErrMalformed, b[4], version)
	}
	h := Header{
		Kind: Kind(b[5]), Flags: le.Uint16(b[6:]), Body: le.Uint32(b[8:]),
		Schema: le.Uint64(b[16:]), Seq: le.Uint64(b[24:]), Split: le.Uint32(b[32:]), Rows: le.Uint32(b[36:]),
		Mark: int64(le.Uint64(b[40:])), Epoch: le.Uint64(b[48:]), Run: le.Uint32(b[56:]), Edge: le.Uint32(b[60:]),
	}
	switch {
	case h.Kind < Data || h.Kind > Last:
		return h, fmt.Errorf("%w: kind %d", ErrMalformed, h.Kind)
	case h.Body > MaxBody:
		return h, fmt.Errorf("%w: body of %d bytes", ErrMalformed, h.Body)
	case h.Kind != Data && (h.Body != 0 && h.Kind != Records || h.Rows != 0):
		return h, fmt.Errorf("%w: kind %d with a body", ErrMalformed, h.Kind)
	case h.Flags&^(HasOrigins|HasRaw|Partial|HasMarks|HasFiles|Retracts) != 0 || h.Flags&(HasOrigins|HasRaw) == HasRaw:
		return h, fmt.Errorf("%w: flags %#x", ErrMalformed, h.Flags)
	}
	return h, nil
}

// Size returns the length of the first frame in b, including its header.
func Size(b []byte) (int, error) {
	h, err := ParseHeader(b)
	if err != nil {
		return 0, err
	}
	return HeaderSize + int(h.Body), nil
}

// Parse validates f, which must be exactly one frame, and returns its header and body.
func Parse(f []byte) (Header, []byte, error) {
	h, err := ParseHeader(f)
	if err != nil {
		return h, nil, err
	}
	if len(f) != HeaderSize+int(h.Body) {
		return h, nil, fmt.Errorf("%w: %d bytes, header says %d", ErrMalformed, len(f), HeaderSize+int(h.Body))
	}
	if checksum(f) != binary.LittleEndian.Uint32(f[12:]) {
		return h, nil, ErrChecksum
	}
	return h, f[HeaderSize:], nil
}

// Read reads one complete frame from r into a new buffer. The caller must validate it with Parse. Read returns
// io.EOF if r ends between frames, and io.ErrUnexpectedEOF if it ends within a frame.
func Read(r io.Reader) ([]byte, error) {
	var hdr [HeaderSize]byte
	if _, err := io.ReadFull(r, hdr[:]); err != nil {
		return nil, err
	}
	h, err := ParseHeader(hdr[:])
	if err != nil {
		return nil, err
	}
	// Grow the buffer as data arrives, so that a forged length cannot force a large allocation.
	const step = 1 << 20
	f := make([]byte, HeaderSize, HeaderSize+min(int(h.Body), step))
	copy(f, hdr[:])
	for want := HeaderSize + int(h.Body); len(f) < want; {
		n := min(want-len(f), step)
		filled := len(f)
		f = append(f, make([]byte, n)...)
		if _, err := io.ReadFull(r, f[filled:]); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
	return f, nil
}
