package connector

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/runink/runink/sdk/connector/wire"
)

// Stager is a Sink to which many processes write before a batch run commits. It is used for an endpoint whose
// Facts.Staging is set. Streams use Publish.
//
// For some stored plans, the cluster keeps a copy of the rows. If Stage or Commit fails, Publish then receives that copy
// with the same id, and must add nothing that Commit has published. Abort follows, and must keep what either has published.
//
// id identifies the publication. It is the same in all processes and attempts of a run. A process may be killed at
// any time, and the same rows may be staged several times, so Commit and Abort must find staged data by id alone.
// No call of Stage is in progress when either of them is called.
type Stager interface {
	Sink
	// Stage writes chunks so that no reader sees them, and returns one receipt for each, in the same order. It must
	// not retain their data. A permanent error fails the run before it commits.
	Stage(ctx context.Context, e Endpoint, id string, chunks []Chunk) ([]Receipt, error)
	// Commit publishes the chunks that have these receipts, and discards all others that were staged under id. The
	// receipts may be empty. Like Publish, it is retried until it returns nil or an Error with Lost, and a
	// repeated call adds nothing.
	// The receipts of a table are in the order of their rows, unless Staging.IgnoresOrder is set.
	Commit(ctx context.Context, e Endpoint, id string, receipts []Receipt) error
	// Abort discards everything that was staged under id. It is never called while a Commit may still take effect.
	Abort(ctx context.Context, e Endpoint, id string) error
}

// Staging describes the chunks that a Stager accepts.
type Staging struct {
	// MaxChunks is the largest number of chunks in a file. If it is 1, the sink is a table: each chunk is a complete
	// file with some of its rows, and has the endpoint's URI.
	MaxChunks int `json:"max_chunks"`
	// MinChunkBytes is the smallest size of a chunk other than the last of its file.
	MinChunkBytes int64 `json:"min_chunk_bytes,omitempty"`
	// EqualChunks means that every chunk but the last of its file has exactly MinChunkBytes, and the last has no more.
	// One task then writes all chunks of a file.
	EqualChunks bool `json:"equal_chunks,omitempty"`
	// PrefersPublish means that staging is slower than Publish unless several nodes share it. A local run then uses Publish.
	PrefersPublish bool `json:"prefers_publish,omitempty"`
	// IgnoresOrder means that the sink is a table whose content does not depend on the order of its rows.
	IgnoresOrder bool `json:"ignores_order,omitempty"`
}

// FileNumber is the placeholder in a sink's URI for the number of a file. A connector that sets Facts.Files and
// Facts.Staging receives it in Endpoint.URI. Its Commit must delete the files of earlier publications that differ from
// one of its own only in their number, because they would be read together.
const FileNumber = "{#}"

// FileNumberDigits is the length of every file number.
const FileNumberDigits = 10

// Chunk is a range of bytes of one file.
type Chunk struct {
	// URI is the file's URI, without placeholders.
	URI string
	// Number is the chunk's position in the file, starting at 1. Chunks are staged in any order.
	Number int
	// Upload is Receipt.Upload of another chunk of the file. If it is empty, the chunks of this call that have the
	// same URI start a new upload. A chunk that is staged twice in an upload has the same data both times.
	Upload string
	Data   []byte
}

// Receipt is the proof that a chunk has been staged. It is stored with the run, so it must contain no credentials,
// and should contain no values from the rows.
type Receipt struct {
	// URI and Number are those of the chunk. Serve sets them.
	URI    string `json:"uri"`
	Number int    `json:"number"`
	// Upload identifies the unfinished file to which the chunk belongs. A table leaves it empty.
	Upload string `json:"upload,omitempty"`
	// Detail is whatever else Commit needs. Only the connector interprets it.
	Detail string `json:"detail,omitempty"`
}

// handleStaging handles the requests for a Stager.
func (s *service) handleStaging(ctx context.Context, e Endpoint, req *wire.Request) (any, error) {
	stager, ok := s.c.(Stager)
	if !ok {
		return nil, errUnsupported("support staged writes")
	}
	switch req.Op {
	case wire.OpAbort:
		return nil, stager.Abort(ctx, e, req.Publication)
	case wire.OpCommit:
		receipts, err := readReceipts(s.publicationOf(req, 0).Parts)
		if err != nil {
			return nil, err
		}
		return nil, stager.Commit(ctx, e, req.Publication, receipts)
	}
	receipts, err := stager.Stage(ctx, e, req.Publication, s.chunks)
	if err != nil {
		return nil, err
	}
	if len(receipts) != len(s.chunks) {
		return nil, fmt.Errorf("the connector returned %d receipts for %d chunks", len(receipts), len(s.chunks))
	}
	for i, chunk := range s.chunks {
		receipts[i].URI, receipts[i].Number = chunk.URI, chunk.Number
	}
	return receipts, nil
}

// readChunks reads the data that follows a request into s.chunks.
func (s *service) readChunks(req *wire.Request) error {
	s.chunks = s.chunks[:0]
	if len(req.Chunks) == 0 {
		return nil
	}
	size := len("\n") // The decoder has not consumed the end of the request's line.
	for _, c := range req.Chunks {
		size += c.Size
	}
	if cap(s.chunkData) < size {
		s.chunkData = make([]byte, size, size+size/4) // The next request may be a little larger.
	}
	data := s.chunkData[:size]
	if _, err := io.ReadFull(io.MultiReader(s.requests.Buffered(), s.in), data); err != nil {
		return fmt.Errorf("read the chunks of a request: %w", err)
	}
	s.requests = json.NewDecoder(s.in) // The next request follows this one's response, so nothing else was buffered.
	data = data[len("\n"):]
	for _, c := range req.Chunks {
		s.chunks = append(s.chunks, Chunk{URI: c.URI, Number: c.Number, Upload: c.Upload, Data: data[:c.Size:c.Size]})
		data = data[c.Size:]
	}
	return nil
}

// readReceipts reads manifests, which have one receipt on each line.
func readReceipts(manifests []Part) (receipts []Receipt, _ error) {
	for _, m := range manifests {
		lines := json.NewDecoder(bufio.NewReader(io.NewSectionReader(m, 0, m.Size)))
		for {
			var r Receipt
			err := lines.Decode(&r)
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				return nil, &Error{Err: fmt.Errorf("read the manifest of the staged files: %w", err), Permanent: true}
			}
			receipts = append(receipts, r)
		}
	}
	return receipts, nil
}
