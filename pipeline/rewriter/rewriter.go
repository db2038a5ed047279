// Package rewriter executes the requests defined in package rewrite. It supports every format that a sink writes, as
// well as the state of streaming pipelines.
//
// It reads only data that runs have written. A record that does not match the sink's schema is an error and is never
// copied, because it could contain data that must be masked or forgotten. No error message contains a value.
package rewriter

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/xlsx"
)

// copier holds the state of one request.
type copier struct {
	rewrite.Request
	rewrite.Result
	searched []int // indexes of the columns that are searched for subjects
	masked   []int
	nulled   []int // masked columns that keep their types

	maskedNames bool     // file names contain a masked column
	pathColumns []string // searched columns that are stored only in directory names
	dropsAll    bool     // the current file's path contains a subject
}

// Rewrite writes a rewritten copy of a part to out.
func Rewrite(req rewrite.Request, part *io.SectionReader, out io.Writer) (rewrite.Result, error) {
	c := &copier{Request: req}
	c.Fields = nil
	for _, f := range req.Fields {
		searched := !req.Subjects.IsEmpty() && (f.PII != "" || slices.Contains(req.Columns, f.Name) || slices.Contains(req.Quotes, f.Name))
		masked := req.Mask && f.PII != ""
		c.maskedNames = c.maskedNames || masked && slices.Contains(req.Sink.Files, f.Name)
		if !req.State && req.Sink.OmitsPartitionColumns() && slices.Contains(req.Sink.PartitionColumns(), f.Name) {
			if searched {
				c.pathColumns = append(c.pathColumns, f.Name)
			}
			continue
		}
		if searched {
			c.searched = append(c.searched, len(c.Fields))
		}
		if masked && c.masksWithNull(f) {
			c.nulled = append(c.nulled, len(c.Fields))
		} else if masked {
			c.masked = append(c.masked, len(c.Fields))
		}
		c.Fields = append(c.Fields, f)
	}
	w, copyPart := bufio.NewWriterSize(out, 256<<10), c.copyFile
	if req.State {
		copyPart = c.copySegment
	} else if len(req.Sink.Files) > 0 {
		copyPart = c.copyArchive
	}
	if err := copyPart(part, w); err != nil {
		return rewrite.Result{}, err
	}
	return c.Result, w.Flush()
}

// limitReached reports whether the copy has reached the requested number of rows.
func (c *copier) limitReached() bool { return c.MaxRows > 0 && c.Kept >= c.MaxRows }

// recordAccessor gives access to the values of one record.
type recordAccessor interface {
	// text returns a value in its unquoted CSV form. ok is false for null.
	text(column int) (text string, ok bool, err error)
	// set replaces a value with a string.
	set(column int, text string)
}

// filterRecord counts and masks a record, and reports whether to keep it.
func (c *copier) filterRecord(record recordAccessor) (keep bool, err error) {
	if c.dropsAll {
		c.Dropped++
		return false, nil
	}
	isSimilar := false
	for _, i := range c.searched {
		text, ok, err := record.text(i)
		if err != nil {
			return false, c.schemaMismatch()
		}
		if !ok {
			continue
		}
		match := c.find(c.Fields[i].Type, text)
		if match != pii.NoMatch && slices.Contains(c.Quotes, c.Fields[i].Name) {
			c.ByWords++
			match = pii.AsWord
		}
		if match == pii.AsWord {
			c.Dropped++
			return false, nil
		}
		isSimilar = isSimilar || match == pii.InName
	}
	if isSimilar {
		c.Similar++
	}
	for _, i := range c.masked {
		text, ok, err := record.text(i)
		if err != nil {
			return false, c.schemaMismatch()
		}
		if ok {
			record.set(i, pii.Mask(c.Fields[i].Mask, text, c.MaskKey))
		}
	}
	c.Kept++
	return true, nil
}

// masksWithNull implements rewrite.Request.KeepTypes.
func (c *copier) masksWithNull(f plan.Field) bool {
	def := formats.Find(c.Sink.Format)
	isPlainText := f.Type == "string" && f.Stored == "" && c.Sink.FileOptions().Types[f.Name] == ""
	return c.KeepTypes && def != nil && def.Columns != nil && f.Nullable && !isPlainText
}

// find searches the text of a value of the given type for the subjects.
func (c *copier) find(fieldType, text string) pii.Match {
	if c.Subjects.Has(text) {
		return pii.AsWord
	}
	match := pii.NoMatch
	if fieldType == "string" || fieldType == "json" {
		match = c.Subjects.Find(text)
	}
	if strings.IndexAny(text, "[{") != 0 {
		return match
	}
	// The parts and keys of a list, struct or map are searched without their escapes.
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	for token, err := d.Token(); err == nil && match != pii.AsWord; token, err = d.Token() {
		switch token := token.(type) {
		case string:
			match = max(match, c.find("string", token))
		case json.Number:
			match = max(match, c.find("number", token.String()))
		}
	}
	return match
}

func (c *copier) schemaMismatch() error {
	return fmt.Errorf("record %d does not match the columns of sink %s", c.Kept+c.Dropped+1, c.Sink.Name)
}

// copyFile copies one file.
func (c *copier) copyFile(in *io.SectionReader, out io.Writer) error {
	def := formats.Find(c.Sink.Format)
	var copyText func(*bufio.Reader, io.Writer) error
	switch {
	case def == &csv.Def:
		copyText = c.copyCSV
	case def == &jsonl.Def:
		copyText = c.copyJSONLines
	case def == &jsonl.Array:
		copyText = c.copyJSONArray
	case def == &xlsx.Def:
		return xlsx.Rewrite(in, out, c.Fields, func(r *xlsx.Record) (keep, more bool, err error) {
			keep, err = c.filterRecord(sheetRecord{r})
			return keep, !c.limitReached(), err
		})
	case def != nil && def.Columns != nil:
		return c.copyColumnar(def.Columns, in, out)
	default:
		return fmt.Errorf("files in format %q cannot be rewritten", c.Sink.Format)
	}
	compression := c.Sink.FileOptions().Compression
	if compression == "" {
		return copyText(bufio.NewReader(in), out)
	}
	text, err := decompress(compression, in)
	if err != nil {
		return err
	}
	packed, err := files.Compress(compression, out)
	if err != nil {
		return errors.Join(err, text.Close())
	}
	return errors.Join(copyText(bufio.NewReader(text), packed), packed.Close(), text.Close())
}

type sheetRecord struct{ *xlsx.Record }

func (r sheetRecord) text(i int) (string, bool, error) {
	text, ok := r.Text(i)
	return text, ok, nil
}

func (r sheetRecord) set(i int, text string) { r.SetText(i, text) }

func decompress(compression string, in io.Reader) (io.ReadCloser, error) {
	if compression == "gzip" {
		return gzip.NewReader(in)
	}
	z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	return z.IOReadCloser(), nil
}
