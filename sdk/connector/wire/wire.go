// Package wire defines the protocol between Runink and a connector.
//
// Runink writes requests to the connector's standard input, one JSON object per line, and waits for the end of each
// response before it sends the next request. A response is a sequence of frames on standard output: any number of
// data frames, followed by one frame with the result or the error. A frame consists of one byte for its kind, the
// payload length as four little-endian bytes, and the payload.
package wire

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// The frame kinds.
const (
	Data   byte = 'd'
	Piece  byte = 'p' // part of a stream; see PieceHead
	Result byte = 'r' // JSON result; ends a response
	Failed byte = 'f' // JSON Failure; ends a response
)

// Maximum payload sizes, in bytes. MaxFrame applies to data frames, and MaxResult to result frames.
const (
	MaxFrame  = 256 << 10
	MaxResult = 64 << 20
)

// MaxListing limits the total ListedSize of a source's splits, so that the listing fits in a result frame.
const MaxListing = 60 << 20

// ListedSize returns about how many bytes a split adds to a listing.
func ListedSize(name, version string) int { return len(name) + len(version) + 48 }

const headSize = 5

// The request operations.
const (
	OpPlan    = "plan"    // Result: connector.Facts
	OpSplits  = "splits"  // Result: connector.Listing
	OpTypes   = "types"   // Result: []connector.Column
	OpRead    = "read"    // Data: the bytes of the split
	OpDeleted = "deleted" // Data: the split's connector.Positions
	OpCheck   = "check"   // Result: null
	OpPublish = "publish" // Data: one JSON line (connector.Refused) for each rejected row
	// OpPublishGroup publishes the requests in Request.Members atomically. The response is like that of OpPublish,
	// with the parts numbered across all members.
	OpPublishGroup = "publish_group"
	// OpStage is followed by the data of Request.Chunks, without any framing. Result: []connector.Receipt
	OpStage = "stage"
	// OpCommit publishes staged chunks. Each of its parts has one connector.Receipt on each line. Result: null
	OpCommit = "commit"
	OpAbort  = "abort" // Result: null
	// OpEnd follows a publication that has a growing part, and may arrive before or after that publication's
	// response. Its Parts field holds the publication's parts with their final sizes. It has no response.
	OpEnd = "end"
	// OpStream is answered with pieces until an error occurs. It may be followed only by OpAck, which has no
	// response.
	OpStream = "stream"
	OpAck    = "ack"
	// OpRelease releases the resources of the stream identified by the request's Stream.ID. Result: null
	OpRelease = "release"
	// OpRelations asks what a source reads. Result: []connector.Relation
	OpRelations = "relations"
)

// Request is a single request to a connector. Endpoint and Split hold the JSON encodings of the corresponding types
// in package connector.
type Request struct {
	Op       string          `json:"op"`
	Endpoint json.RawMessage `json:"endpoint"`
	Split    json.RawMessage `json:"split,omitempty"`
	// Range is the offset and length to read from the split. If it is nil, the entire split is read.
	Range *[2]int64 `json:"range,omitempty"`
	// Position restricts a listing to the data after that position. If it is nil, everything is listed.
	Position *string `json:"position,omitempty"`
	Note     string  `json:"note,omitempty"` // the note stored with Position
	// Publication is the ID of the publication, and Parts lists its files.
	Publication string `json:"publication,omitempty"`
	Parts       []Part `json:"parts,omitempty"`
	// Chunks describes the data of OpStage.
	Chunks []Chunk `json:"chunks,omitempty"`
	// Members holds the publications of OpPublishGroup, each with its own endpoint.
	Members []Request `json:"members,omitempty"`
	// Refusals is true if rejected rows are to be skipped and reported. Otherwise the first rejected row fails the
	// publication.
	Refusals bool `json:"refusals,omitempty"`
	// Series, Number, Follows, AtLeastOnce and Replaces correspond to the fields of connector.Publication.
	Series      string  `json:"series,omitempty"`
	Number      uint64  `json:"number,omitempty"`
	Follows     bool    `json:"follows,omitempty"`
	AtLeastOnce bool    `json:"at_least_once,omitempty"`
	Replaces    bool    `json:"replaces,omitempty"`
	Stream      *Stream `json:"stream,omitempty"`
}

// Part is one file of a publication. The connector has it open as descriptor FD.
type Part struct {
	FD     int   `json:"fd"`
	Rows   int64 `json:"rows"`
	Size   int64 `json:"size"`
	Header int64 `json:"header,omitempty"`
	// Archive is true if the file is a tar archive. Each entry is named by its URI, without the scheme and any
	// leading slash.
	Archive bool `json:"archive,omitempty"`
	// Growing is true if the file is still being written. Rows and Size are sent later, with OpEnd.
	Growing bool `json:"growing,omitempty"`
}

// Chunk is a connector.Chunk with the size of its data.
type Chunk struct {
	URI    string `json:"uri"`
	Number int    `json:"number"`
	Upload string `json:"upload,omitempty"`
	Size   int    `json:"size"`
}

// Failure is an error returned by a connector.
type Failure struct {
	Message   string `json:"message"`
	Hint      string `json:"hint,omitempty"`
	Field     string `json:"field,omitempty"`
	Permanent bool   `json:"permanent,omitempty"`
	Stale     bool   `json:"stale,omitempty"`
	Lost      bool   `json:"lost,omitempty"`
	// Correctable is true for a result of connector.Correctable.
	Correctable bool `json:"correctable,omitempty"`
}

// Writer writes a response. It splits the bytes written to it into data frames of up to MaxFrame bytes.
type Writer struct {
	w       io.Writer
	buf     []byte   // header and buffered data of the current frame
	splicer *splicer // nil if w is not a pipe
}

// NewWriter returns a Writer that writes to w.
func NewWriter(w io.Writer) *Writer {
	return &Writer{w: w, buf: newFrame(), splicer: newSplicer(w)}
}

// newFrame returns an empty frame whose payload is page-aligned, like Go's large allocations. On AMD EPYC, the
// kernel copies from a socket three times more slowly if the destination's page offset is a few bytes greater than
// the source's.
func newFrame() []byte {
	const page = 4096
	return make([]byte, page, page+MaxFrame)[page-headSize:]
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 {
		n := min(len(p), cap(w.buf)-len(w.buf))
		w.buf = append(w.buf, p[:n]...)
		p, written = p[n:], written+n
		if len(w.buf) == cap(w.buf) {
			if err := w.Flush(); err != nil {
				return written, err
			}
		}
	}
	return written, nil
}

// ReadFrom implements io.ReaderFrom. It reads directly into the frame buffer to avoid a copy.
func (w *Writer) ReadFrom(r io.Reader) (int64, error) {
	var total int64
	for {
		n, err := r.Read(w.buf[len(w.buf):cap(w.buf)])
		w.buf, total = w.buf[:len(w.buf)+n], total+int64(n)
		if len(w.buf) == cap(w.buf) {
			if flushErr := w.Flush(); flushErr != nil {
				return total, flushErr
			}
		}
		if errors.Is(err, io.EOF) {
			return total, nil
		}
		if err != nil {
			return total, err
		}
	}
}

// Flush writes any buffered data as a frame.
func (w *Writer) Flush() error {
	if len(w.buf) == headSize {
		return nil
	}
	putHead(w.buf, Data, len(w.buf)-headSize)
	var err error
	if w.splicer != nil && len(w.buf) == cap(w.buf) {
		w.buf, err = w.splicer.send(w.buf)
	} else {
		_, err = w.w.Write(w.buf)
	}
	w.buf = w.buf[:headSize]
	return err
}

// End flushes any buffered data and writes the final frame of a response.
func (w *Writer) End(kind byte, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	first := min(len(b), MaxFrame) // a large result, such as a long listing, is not copied
	frame := append(make([]byte, headSize, headSize+first), b[:first]...)
	putHead(frame, kind, len(b))
	if _, err = w.w.Write(frame); err == nil && first < len(b) {
		_, err = w.w.Write(b[first:])
	}
	return err
}

func putHead(b []byte, kind byte, size int) {
	b[0] = kind
	binary.LittleEndian.PutUint32(b[1:], uint32(size))
}

// Reader reads responses.
type Reader struct {
	r         *bufio.Reader
	remaining int // unread bytes in the current frame
}

// NewReader returns a Reader that reads from r.
func NewReader(r io.Reader) *Reader { return &Reader{r: bufio.NewReaderSize(r, 4<<10)} }

// Read implements io.Reader. It returns the data of one response, and io.EOF when the next frame is the result.
func (r *Reader) Read(p []byte) (int, error) {
	for r.remaining == 0 {
		head, err := r.r.Peek(headSize)
		if err != nil {
			return 0, unexpectedEOF(err)
		}
		if head[0] != Data {
			return 0, io.EOF
		}
		size := binary.LittleEndian.Uint32(head[1:])
		if size > MaxFrame {
			return 0, fmt.Errorf("the connector sent a frame of %d bytes, which exceeds the limit of %d", size, MaxFrame)
		}
		r.remaining = int(size)
		if _, err := r.r.Discard(headSize); err != nil {
			return 0, err
		}
	}
	n, err := r.r.Read(p[:min(len(p), r.remaining)])
	r.remaining -= n
	return n, unexpectedEOF(err)
}

// End discards any unread data and decodes the final frame of a response into result. If the connector reported an
// error, End returns its Failure.
func (r *Reader) End(result any) (*Failure, error) {
	if _, err := io.Copy(io.Discard, r); err != nil {
		return nil, err
	}
	var head [headSize]byte
	if _, err := io.ReadFull(r.r, head[:]); err != nil {
		return nil, unexpectedEOF(err)
	}
	size := binary.LittleEndian.Uint32(head[1:])
	if size > MaxResult {
		return nil, fmt.Errorf("the connector sent a result of %d bytes, which exceeds the limit of %d", size, MaxResult)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r.r, b); err != nil {
		return nil, unexpectedEOF(err)
	}
	switch head[0] {
	case Result:
		if result == nil {
			return nil, nil
		}
		return nil, json.Unmarshal(b, result)
	case Failed:
		f := &Failure{}
		return f, json.Unmarshal(b, f)
	}
	return nil, fmt.Errorf("the connector sent a frame of unknown kind %q", head[0])
}

// unexpectedEOF converts io.EOF to io.ErrUnexpectedEOF, for when the connector exits in the middle of a response.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
