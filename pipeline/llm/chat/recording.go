package chat

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/mapsx"
)

// recording is a single-file cache that is meant to be checked in to Git. It holds one entry per line, sorted by
// key.
type recording struct {
	file string

	mu      sync.Mutex
	values  map[string]json.RawMessage
	changed bool
}

func openRecording(file string) (*recording, error) {
	const op = "read recorded answers"
	r := &recording{file: file, values: map[string]json.RawMessage{}}
	data, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	for i, line := range bytes.Split(data, []byte("\n")) {
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var e llmhost.Entry
		if json.Unmarshal(line, &e) != nil || e.Key == "" || json.Unmarshal(e.Value, &reply{}) != nil {
			return nil, errs.E(errs.Invalid, op, "the line is not a valid recorded answer").At(fmt.Sprintf("%s:%d", file, i+1)).
				WithHint("delete the line, and run `runink test --record`")
		}
		r.values[e.Key] = e.Value
	}
	return r, nil
}

func (r *recording) lookup(_ context.Context, entries []llmhost.Entry) (found [][]byte, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range entries {
		found = append(found, r.values[e.Key])
	}
	return found, nil
}

func (r *recording) store(_ context.Context, entries []llmhost.Entry) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range entries {
		r.values[e.Key], r.changed = e.Value, true
	}
	return nil
}

func (r *recording) close() error {
	const op = "write recorded answers"
	if !r.changed {
		return nil
	}
	var text bytes.Buffer
	for key, value := range mapsx.Sorted(r.values) {
		if err := json.NewEncoder(&text).Encode(llmhost.Entry{Key: key, Value: value}); err != nil {
			return errs.Wrap(op, err)
		}
	}
	if err := os.MkdirAll(filepath.Dir(r.file), 0o755); err != nil {
		return errs.Wrap(op, err)
	}
	return errs.Wrap(op, fsx.WriteFileAtomic(r.file, text.Bytes(), 0o644))
}
