// Package wire is what Runink and a connector say to each other.
//
// Runink writes requests to the connector's standard input, one JSON object a line, and waits for the end of
// the answer before the next one. An answer is frames on standard output: any number with data, and one at the
// end with the result, or with the error. A frame is a byte for its kind, the length of what follows in four
// bytes, little-endian, and that.
package wire

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Kinds of frames.
const (
	Data   byte = 'd'
	Piece  byte = 'p' // of a stream; see PieceHead
	Result byte = 'r' // JSON; the last of an answer
	Failed byte = 'f' // JSON, a Failure; the last of an answer
)

// MaxFrame is the most bytes in a frame, and MaxResult in one with a result.
const (
	MaxFrame  = 256 << 10
	MaxResult = 64 << 20
)

const headSize = 5

// Operations of a request.
const (
	OpPlan    = "plan"    // Result: connector.Facts
	OpSplits  = "splits"  // Result: connector.Listing
	OpTypes   = "types"   // Result: []connector.Column
	OpRead    = "read"    // data
	OpCheck   = "check"   // Result: null
	OpPublish = "publish" // data: a line of JSON for each refused row, connector.Refused
	// OpEnd follows a publication with a part that grows, before its answer or after it. Its Parts are those of the
	// publication, complete. It has no answer.
	OpEnd = "end"
	// OpStream is answered with pieces until something fails. Only OpAck may follow it, which has no answer.
	OpStream = "stream"
	OpAck    = "ack"
	// OpRelease gives up the stream with the request's Stream.ID. Result: null
	OpRelease = "release"
)

// Request asks for one thing. Endpoint, Split and Range are those of package connector.
type Request struct {
	Op       string          `json:"op"`
	Endpoint json.RawMessage `json:"endpoint"`
	Split    json.RawMessage `json:"split,omitempty"`
	// Range is offset and length of what is read of the split; nil: all.
	Range *[2]int64 `json:"range,omitempty"`
	// Position: only what is beyond it is listed; nil: everything.
	Position *string `json:"position,omitempty"`
	Note     string  `json:"note,omitempty"` // of that position
	// Publication is the id of what is published, Parts its files.
	Publication string `json:"publication,omitempty"`
	Parts       []Part `json:"parts,omitempty"`
	// Refusals: refused rows are left out and listed. Otherwise the first one fails the publication.
	Refusals bool `json:"refusals,omitempty"`
	// Series, Number, Follows and AtLeastOnce are those of connector.Publication.
	Series      string  `json:"series,omitempty"`
	Number      uint64  `json:"number,omitempty"`
	Follows     bool    `json:"follows,omitempty"`
	AtLeastOnce bool    `json:"at_least_once,omitempty"`
	Stream      *Stream `json:"stream,omitempty"`
}

// Part is a file of a publication, open as a descriptor of the connector.
type Part struct {
	FD     int   `json:"fd"`
	Rows   int64 `json:"rows"`
	Size   int64 `json:"size"`
	Header int64 `json:"header,omitempty"`
	// Archive: it is a tar archive of files, whose names are their URIs without the scheme and a slash behind it.
	Archive bool `json:"archive,omitempty"`
	// Growing: the file is still being written. Rows and Size follow with OpEnd.
	Growing bool `json:"growing,omitempty"`
}

// Failure is an error of a connector.
type Failure struct {
	Message   string `json:"message"`
	Hint      string `json:"hint,omitempty"`
	Field     string `json:"field,omitempty"`
	Permanent bool   `json:"permanent,omitempty"`
}

// Writer writes an answer. What is written to it becomes data frames of up to MaxFrame.
type Writer struct {
	w      io.Writer
	buf    []byte  // a frame's head and the data so far
	lender *lender // nil: w is not a pipe
}

// NewWriter returns a Writer to w.
func NewWriter(w io.Writer) *Writer {
	return &Writer{w: w, buf: newFrame(), lender: newLender(w)}
}

// newFrame returns an empty frame whose data begin at a page, as Go's large allocations do. On AMD EPYC the kernel copies
// from a socket three times as slowly if the destination is a few bytes past the alignment of the source.
func newFrame() []byte {
	const page = 4096
	return make([]byte, page, page+MaxFrame)[page-headSize:]
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	done := 0
	for len(p) > 0 {
		n := min(len(p), cap(w.buf)-len(w.buf))
		w.buf = append(w.buf, p[:n]...)
		p, done = p[n:], done+n
		if len(w.buf) == cap(w.buf) {
			if err := w.Flush(); err != nil {
				return done, err
			}
		}
	}
	return done, nil
}

// ReadFrom implements io.ReaderFrom: it reads into the frames, so that nothing is copied.
func (w *Writer) ReadFrom(r io.Reader) (int64, error) {
	var total int64
	for {
		n, err := r.Read(w.buf[len(w.buf):cap(w.buf)])
		w.buf, total = w.buf[:len(w.buf)+n], total+int64(n)
		if len(w.buf) == cap(w.buf) {
			if ferr := w.Flush(); ferr != nil {
				return total, ferr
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

// Flush writes the data so far.
func (w *Writer) Flush() error {
	if len(w.buf) == headSize {
		return nil
	}
	putHead(w.buf, Data, len(w.buf)-headSize)
	var err error
	if w.lender != nil && len(w.buf) == cap(w.buf) {
		w.buf, err = w.lender.send(w.buf)
	} else {
		_, err = w.w.Write(w.buf)
	}
	w.buf = w.buf[:headSize]
	return err
}

// End writes the last frame of an answer, behind the data.
func (w *Writer) End(kind byte, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	frame := append(make([]byte, headSize, headSize+len(b)), b...)
	putHead(frame, kind, len(b))
	_, err = w.w.Write(frame)
	return err
}

func putHead(b []byte, kind byte, size int) {
	b[0] = kind
	binary.LittleEndian.PutUint32(b[1:], uint32(size))
}

// Reader reads answers.
type Reader struct {
	r    *bufio.Reader
	left int // data of the present frame
}

// NewReader returns a Reader from r.
func NewReader(r io.Reader) *Reader { return &Reader{r: bufio.NewReaderSize(r, 4<<10)} }

// Read implements io.Reader: it returns the data of one answer, and io.EOF where the result follows.
func (r *Reader) Read(p []byte) (int, error) {
	for r.left == 0 {
		head, err := r.r.Peek(headSize)
		if err != nil {
			return 0, unexpected(err)
		}
		if head[0] != Data {
			return 0, io.EOF
		}
		size := binary.LittleEndian.Uint32(head[1:])
		if size > MaxFrame {
			return 0, fmt.Errorf("a connector sent a frame of %d bytes, the limit is %d", size, MaxFrame)
		}
		r.left = int(size)
		if _, err := r.r.Discard(headSize); err != nil {
			return 0, err
		}
	}
	n, err := r.r.Read(p[:min(len(p), r.left)])
	r.left -= n
	return n, unexpected(err)
}

// End reads the end of an answer, whose data were read, into result. A Failure is returned as it is.
func (r *Reader) End(result any) (*Failure, error) {
	if _, err := io.Copy(io.Discard, r); err != nil {
		return nil, err
	}
	var head [headSize]byte
	if _, err := io.ReadFull(r.r, head[:]); err != nil {
		return nil, unexpected(err)
	}
	size := binary.LittleEndian.Uint32(head[1:])
	if size > MaxResult {
		return nil, fmt.Errorf("a connector sent a result of %d bytes, the limit is %d", size, MaxResult)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r.r, b); err != nil {
		return nil, unexpected(err)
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
	return nil, fmt.Errorf("a connector sent a frame of kind %q", head[0])
}

// unexpected says that an answer is cut off: the connector ended.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
