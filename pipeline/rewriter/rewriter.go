// Package rewriter carries out the requests of package rewrite, for every format that a sink writes, and for the state of streams.
//
// It reads only what runs have written. A record that does not fit the sink's schema is an error and is never copied,
// because it could hold what was to be masked or forgotten. No error quotes a value.
package rewriter

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/internal/pii"
	"github.com/runink/runink/internal/rewrite"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/xlsx"
)

// copying is one request at work.
type copying struct {
	rewrite.Request
	rewrite.Result
	subjects map[string]bool
	searched []int // the columns in which subjects are looked for
	masked   []int

	maskedNames bool     // a masked column names the files
	inFolders   []string // the searched columns that only the names of folders have
	dropsAll    bool     // the name of the present file has a subject
}

// Rewrite writes the copy of a part to out.
func Rewrite(req rewrite.Request, part *io.SectionReader, out io.Writer) (rewrite.Result, error) {
	c := &copying{Request: req, subjects: map[string]bool{}}
	for _, s := range req.Subjects {
		c.subjects[s] = true
	}
	c.Fields = nil
	for _, f := range req.Fields {
		searched := len(req.Subjects) > 0 && (f.PII != "" || slices.Contains(req.Columns, f.Name) || slices.Contains(req.Quotes, f.Name))
		masked := req.Mask && f.PII != ""
		c.maskedNames = c.maskedNames || masked && slices.Contains(req.Sink.Files, f.Name)
		if !req.State && req.Sink.OmitsPartitionColumns() && slices.Contains(req.Sink.PartitionColumns(), f.Name) {
			if searched {
				c.inFolders = append(c.inFolders, f.Name)
			}
			continue
		}
		if searched {
			c.searched = append(c.searched, len(c.Fields))
		}
		if masked {
			c.masked = append(c.masked, len(c.Fields))
		}
		c.Fields = append(c.Fields, f)
	}
	w, copyPart := bufio.NewWriterSize(out, 256<<10), c.file
	if req.State {
		copyPart = c.segment
	} else if len(req.Sink.Files) > 0 {
		copyPart = c.archive
	}
	if err := copyPart(part, w); err != nil {
		return rewrite.Result{}, err
	}
	return c.Result, w.Flush()
}

// enough reports whether the copy has all rows that were asked for.
func (c *copying) enough() bool { return c.MaxRows > 0 && c.Kept >= c.MaxRows }

// cells gives access to one record.
type cells interface {
	// text returns a value as CSV has it, without quotes. ok is false for null.
	text(column int) (text string, ok bool, err error)
	// set replaces a value by a text.
	set(column int, text string)
}

// judge counts a record, masks it, and reports whether it stays.
func (c *copying) judge(record cells) (keep bool, err error) {
	if c.dropsAll {
		c.Dropped++
		return false, nil
	}
	for _, i := range c.searched {
		text, ok, err := record.text(i)
		if err != nil {
			return false, c.misfit()
		}
		if ok && c.subjects[pii.Subject(text)] {
			c.Dropped++
			return false, nil
		}
		if ok && slices.Contains(c.Quotes, c.Fields[i].Name) && pii.HasWord(strings.ToLower(text), c.Words) {
			c.Dropped, c.ByWords = c.Dropped+1, c.ByWords+1
			return false, nil
		}
	}
	for _, i := range c.masked {
		text, ok, err := record.text(i)
		if err != nil {
			return false, c.misfit()
		}
		if ok {
			record.set(i, pii.Mask(c.Fields[i].Mask, text, c.MaskKey))
		}
	}
	c.Kept++
	return true, nil
}

func (c *copying) misfit() error {
	return fmt.Errorf("record %d does not have the columns of sink %s", c.Kept+c.Dropped+1, c.Sink.Name)
}

// file copies one file.
func (c *copying) file(in *io.SectionReader, out io.Writer) error {
	def := formats.Find(c.Sink.Format)
	var copyText func(*bufio.Reader, io.Writer) error
	switch {
	case def == &csv.Def:
		copyText = c.csv
	case def == &jsonl.Def:
		copyText = c.lines
	case def == &jsonl.Array:
		copyText = c.array
	case def == &xlsx.Def:
		return xlsx.Rewrite(in, out, c.Fields, func(r *xlsx.Record) (keep, more bool, err error) {
			keep, err = c.judge(sheetRecord{r})
			return keep, !c.enough(), err
		})
	case def != nil && def.Columns != nil:
		return c.columns(def.Columns, in, out)
	default:
		return fmt.Errorf("files of the format %q cannot be rewritten", c.Sink.Format)
	}
	how := c.Sink.How().Compression
	if how == "" {
		return copyText(bufio.NewReader(in), out)
	}
	text, err := decompress(how, in)
	if err != nil {
		return err
	}
	packed, err := engine.Compress(how, out)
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

func decompress(how string, in io.Reader) (io.ReadCloser, error) {
	if how == "gzip" {
		return gzip.NewReader(in)
	}
	z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	return z.IOReadCloser(), nil
}
