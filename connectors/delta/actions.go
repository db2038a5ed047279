package delta

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/format/parquet"
)

// action is a line of a commit, or a row of a checkpoint. Other kinds of actions do not affect the rows.
type action struct {
	Add, Remove *fileAction
	MetaData    *metadata
	Protocol    *protocol
	Sidecar     *struct{ Path string }
	CommitInfo  struct{ InCommitTimestamp int64 }
}

type fileAction struct {
	Path             string
	Size             int64
	ModificationTime int64
	DataChange       *bool
	PartitionValues  map[string]string // A null and an empty string both mean null.
	Stats            string
	ParsedStats      json.RawMessage `json:"stats_parsed"`
	DeletionVector   *deletionVector
}

type metadata struct {
	Format           struct{ Provider string }
	SchemaString     string
	PartitionColumns []string
	Configuration    map[string]string
}

func (m *metadata) setting(name string) string { return strings.ToLower(m.Configuration[name]) }

// maxBufferedCheckpoint is the size up to which a Parquet file is fetched with one request.
const maxBufferedCheckpoint = 16 << 20

// readActions visits the actions of a file. Those of a commit are visited in reverse order.
func (t *table) readActions(ctx context.Context, f logFile, visit func(*action) error) error {
	isParquet := !strings.HasSuffix(f.location, ".json")
	if isParquet && f.size > maxBufferedCheckpoint {
		in, err := t.store.Open(ctx, f.location)
		if err != nil {
			return err
		}
		return readParquetActions(in, f, visit)
	}
	content := bytes.NewBuffer(make([]byte, 0, f.size+bytes.MinRead))
	if err := t.store.CopyRange(ctx, f.location, f.size, 0, f.size, content); err != nil {
		return err
	}
	if isParquet {
		return readParquetActions(bytes.NewReader(content.Bytes()), f, visit)
	}
	return readJSONActions(content.Bytes(), f, visit)
}

func readJSONActions(content []byte, f logFile, visit func(*action) error) error {
	if len(bytes.TrimSpace(content)) == 0 || !utf8.Valid(content) {
		return errCorrupt("%s is empty or is not UTF-8", f.location)
	}
	for i, line := range slices.Backward(bytes.Split(content, []byte("\n"))) {
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var a action
		if err := json.Unmarshal(line, &a); err != nil {
			return errCorrupt("%s:%d: %w", f.location, i+1, err)
		}
		if err := visit(&a); err != nil {
			return err
		}
	}
	return nil
}

// readParquetActions omits remove actions, which only VACUUM needs from a checkpoint.
func readParquetActions(in io.ReaderAt, f logFile, visit func(*action) error) (err error) {
	src := &format.Source{}
	for _, name := range []string{"add", "metaData", "protocol", "sidecar"} {
		src.Columns = append(src.Columns, format.Column{Name: name, Optional: true, Field: plan.Field{Name: name, Type: "json", Nullable: true}})
	}
	readErr := columns.EachOf(parquet.Format{}, src, in, f.size, math.MaxInt, func(r *columns.Rows, row int) {
		var a action
		targets := []any{&a.Add, &a.MetaData, &a.Protocol, &a.Sidecar}
		for i, cell := range r.Cells(row) {
			if cell == nil || err != nil {
				continue
			}
			if err = json.Unmarshal([]byte(*cell), targets[i]); err != nil {
				err = errCorrupt("%s: %w", f.location, err)
			}
		}
		if err == nil {
			err = visit(&a)
		}
	})
	switch {
	case readErr == nil:
		return err
	case errs.KindOf(readErr) == errs.Unavailable:
		return fmt.Errorf("%s: %w", f.location, readErr)
	}
	return errCorrupt("%s: %w", f.location, readErr)
}
