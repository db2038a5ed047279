package s3

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/runink/runink/internal/s3client"
)

const chunkSize = s3client.ChunkSize

// The first response trickles in and would never finish, so the rest of the object must be fetched by other
// requests.
func TestSlowConnectionIsAbandoned(t *testing.T) {
	isolateEnv(t)
	text := random(3*chunkSize + 99)
	e := faultyEndpoint(t, text, func(_ int64, w http.ResponseWriter, r *http.Request) bool {
		if first, last, ok := requestedRange(r); !ok || last-first < chunkSize {
			return false
		}
		serveTruncated(w, r, text, 0)
		for at := 0; r.Context().Err() == nil; at++ {
			if _, err := io.WriteString(w, text[at:at+1]); err != nil || http.NewResponseController(w).Flush() != nil {
				break
			}
			time.Sleep(25 * time.Millisecond)
		}
		return true
	})
	s := &store{}
	splits, err := s.Splits(t.Context(), e)
	if err != nil {
		t.Fatal(err)
	}
	var got bytes.Buffer
	if err := s.Read(t.Context(), e, splits[0], &got); err != nil || got.String() != text {
		t.Errorf("got %d bytes, want %d; error: %v", got.Len(), len(text), err)
	}
}
