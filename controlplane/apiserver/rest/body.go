package rest

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
)

const (
	jsonType  = "application/json"
	bytesType = "application/octet-stream"
)

// pacedReader reads a request body that must arrive at a minimum rate. It moves the connection's read deadline
// forward before each read. It returns errSlow if the body arrives too slowly, and errLarge if the body is longer
// than max.
type pacedReader struct {
	body  io.ReadCloser
	rc    *http.ResponseController
	start time.Time
	grace time.Duration
	rate  int64
	max   int64
	n     int64
}

var (
	errSlow      = errors.New("request body is arriving too slowly")
	errLarge     = errors.New("request body is too large")
	errTruncated = errors.New("request body is shorter than its declared length")
)

func (g *Gateway) pacedBody(w http.ResponseWriter, r *http.Request, limit int64) *pacedReader {
	return &pacedReader{
		body: r.Body, rc: http.NewResponseController(w), start: time.Now(),
		grace: g.limits.Grace, rate: g.limits.Rate, max: limit,
	}
}

// Read implements io.Reader.
func (p *pacedReader) Read(b []byte) (int, error) {
	earned := time.Duration(p.n) * time.Second / time.Duration(p.rate)
	if err := p.rc.SetReadDeadline(p.start.Add(p.grace + earned)); err != nil {
		return 0, err
	}
	n, err := p.body.Read(b)
	p.n += int64(n)
	switch {
	case p.n > p.max:
		return 0, errLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		return n, errSlow
	case errors.Is(err, io.ErrUnexpectedEOF):
		return n, errTruncated // a distinct error, so that it is not mistaken for a short final read by io.ReadFull
	}
	return n, err
}

// clearDeadline removes the read deadline. The next request on the connection sets its own.
func (p *pacedReader) clearDeadline() error { return p.rc.SetReadDeadline(time.Time{}) }

// rejectBody responds to a request whose body could not be read. It also closes the connection, because the position
// of the body's end is unknown.
func (g *Gateway) rejectBody(w http.ResponseWriter, r *http.Request, limit int64, err error) {
	w.Header().Set("Connection", "close")
	op := r.Method + " " + r.URL.Path
	switch {
	case errors.Is(err, errLarge):
		e := errs.E(errs.Exhausted, op, "request body is larger than %d bytes", limit).WithHint("send a smaller request; nothing was changed")
		if limit == g.limits.Upload {
			e = e.WithHint("upload the file in chunks, and give the start of each chunk with ?offset=")
		}
		writeError(w, http.StatusRequestEntityTooLarge, e)
	case errors.Is(err, errSlow):
		writeError(w, http.StatusRequestTimeout, errs.E(errs.Timeout, op, "request body arrived at less than %d bytes per second", g.limits.Rate).
			WithHint("send the request again; nothing was changed"))
	default:
		writeError(w, http.StatusBadRequest, errs.E(errs.Invalid, op, "cannot read request body: %w", err).WithHint("send the request again; nothing was changed"))
	}
}

// hasBody reports whether the client is sending a body. A body of unknown length counts, even if it turns out to be
// empty.
func hasBody(r *http.Request) bool { return r.ContentLength != 0 }

// checkContentLength returns errLarge if the declared length exceeds limit, so that the body is rejected before any
// of it is read.
func checkContentLength(r *http.Request, limit int64) error {
	if r.ContentLength > limit {
		return errLarge
	}
	return nil
}

// readBody reads a body of at most limit bytes. If it fails, it responds to the request and returns false.
func (g *Gateway) readBody(w http.ResponseWriter, r *http.Request, limit int64) (data []byte, ok bool) {
	p, err := g.pacedBody(w, r, limit), checkContentLength(r, limit)
	if err == nil {
		data, err = io.ReadAll(p)
	}
	if err == nil {
		err = p.clearDeadline()
	}
	if err != nil {
		g.rejectBody(w, r, limit, err)
	}
	return data, err == nil
}

// readJSON reads the entire JSON body of a request, so that no RPC starts before the body has arrived.
func (g *Gateway) readJSON(w http.ResponseWriter, r *http.Request) ([]byte, bool) {
	if err := checkContentLength(r, g.limits.JSON); err != nil {
		g.rejectBody(w, r, g.limits.JSON, err)
		return nil, false
	}
	op := r.Method + " " + r.URL.Path
	if t := r.Header.Get("Content-Type"); !isJSON(t) {
		w.Header().Set("Connection", "close")
		writeError(w, http.StatusUnsupportedMediaType, errs.E(errs.Invalid, op, "the content type is %q, expected %s", t, jsonType).
			WithField("Content-Type").WithHint("with curl: --json '{…}'"))
		return nil, false
	}
	data, ok := g.readBody(w, r, g.limits.JSON)
	if !ok {
		return nil, false
	}
	if err := checkJSON(op, data); err != nil {
		WriteError(w, err)
		return nil, false
	}
	return data, true
}

// Limits on concurrent bodies whose decoded size exceeds bounded.Large, in total and per address. Further large
// bodies wait.
const maxLargeBodies, maxLargeBodiesPerAddress = 4, 1

// reserveDecodeSlot rejects JSON that would need too much memory to decode. For a large body, it waits for a free
// slot. Slots are counted per address, because the caller is not identified until the request has become an RPC.
// release is nil for a small body.
func (g *Gateway) reserveDecodeSlot(r *http.Request, data []byte) (release func(), err error) {
	if len(data) == 0 {
		return nil, nil
	}
	size, err := bounded.JSON(data, nil)
	if err != nil || size <= bounded.Large {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(r.Context(), g.limits.Call,
		errs.E(errs.Unavailable, r.Method+" "+r.URL.Path, "this control node is busy with other large requests").WithHint("try again; nothing was changed"))
	defer cancel()
	return g.largeBodies.Take(ctx, bounded.Sender(r))
}

func isJSON(contentType string) bool {
	t, _, err := mime.ParseMediaType(contentType)
	return err == nil && t == jsonType
}

// checkJSON returns an error with the line and column if data is not exactly one JSON value. An empty body is
// treated as an empty object.
func checkJSON(op string, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	var v json.RawMessage
	err := json.Unmarshal(data, &v)
	if err == nil {
		return nil
	}
	e := errs.E(errs.Invalid, op, "request body is not valid JSON: %w", err).WithHint("correct the JSON and send the request again; nothing was changed")
	if s, ok := errors.AsType[*json.SyntaxError](err); ok {
		e = e.At("body:" + lineColumn(data, s.Offset))
	}
	return e
}

// lineColumn returns the line and column of the byte before offset. Both start at 1.
func lineColumn(data []byte, offset int64) string {
	before := string(data[:min(max(offset-1, 0), int64(len(data)))])
	line := strings.Count(before, "\n") + 1
	column := len(before) - strings.LastIndexByte(before, '\n')
	return strconv.Itoa(line) + ":" + strconv.Itoa(column)
}
