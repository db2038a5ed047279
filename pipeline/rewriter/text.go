package rewriter

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strings"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// csvRecord holds a record's fields exactly as they appear in the file. An empty field is null.
type csvRecord struct {
	fields [][]byte
	sep    byte
}

func (r *csvRecord) text(i int) (string, bool, error) {
	f := r.fields[i]
	if len(f) >= 2 && f[0] == '"' {
		return strings.ReplaceAll(string(f[1:len(f)-1]), `""`, `"`), true, nil
	}
	return string(f), len(f) > 0, nil
}

func (r *csvRecord) set(i int, text string) { r.fields[i] = csv.AppendString(nil, text, r.sep) }

// read reads the next record. A sink quotes every field that contains a quote, so a record ends at the first newline
// after an even number of quotes. encoding/csv is not used because it does not distinguish null from an empty
// string.
func (r *csvRecord) read(in *bufio.Reader) error {
	var record []byte
	for quotes := 0; record == nil || quotes%2 == 1; {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(record)+len(line) > 0 {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		record, quotes = append(record, line...), quotes+bytes.Count(line, []byte{'"'})
	}
	r.fields = r.fields[:0]
	from, quoted := 0, false
	for i, b := range record {
		quoted = quoted != (b == '"')
		if !quoted && (b == r.sep || i == len(record)-1) {
			r.fields, from = append(r.fields, record[from:i]), i+1
		}
	}
	return nil
}

func (c *copier) copyCSV(in *bufio.Reader, out io.Writer) error {
	r := &csvRecord{sep: files.Separator(&c.Sink)}
	for header := true; !c.limitReached(); header = false {
		if err := r.read(in); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if len(r.fields) != len(c.Fields) {
			return c.schemaMismatch()
		}
		if !header {
			if keep, err := c.filterRecord(r); err != nil {
				return err
			} else if !keep {
				continue
			}
		}
		if _, err := out.Write(append(bytes.Join(r.fields, []byte{r.sep}), '\n')); err != nil {
			return err
		}
	}
	return nil
}

// jsonRecord holds an object's values exactly as they appear in the file. A nil value is null.
type jsonRecord [][]byte

func (r jsonRecord) text(i int) (string, bool, error) { return textOf(r[i]) }

func (r jsonRecord) set(i int, text string) { r[i] = rawjson.AppendString(nil, text) }

func textOf(value []byte) (text string, ok bool, err error) {
	if len(value) > 0 && value[0] == '"' {
		err = json.Unmarshal(value, &text)
		return text, true, err
	}
	return string(value), value != nil, nil
}

// copyObject copies one JSON object as a line.
func (c *copier) copyObject(scanner *jsonl.Scanner, line []byte, out io.Writer) error {
	scanner.Reset(line, 0, nil)
	scanner.NextLine()
	r := make(jsonRecord, 0, len(c.Fields))
	for scanner.NextKey() {
		if len(r) == len(c.Fields) || string(scanner.Key()) != c.Fields[len(r)].Name {
			return c.schemaMismatch()
		}
		r = append(r, scanner.Raw())
	}
	if _, err := scanner.EndLine(); err != nil || len(r) != len(c.Fields) {
		return c.schemaMismatch()
	}
	keep, err := c.filterRecord(r)
	if err != nil || !keep {
		return err
	}
	if len(c.masked) > 0 {
		line = c.encode(r)
	}
	_, err = out.Write(append(line, '\n'))
	return err
}

func (c *copier) encode(r jsonRecord) []byte {
	line := []byte{'{'}
	for i, value := range r {
		if i > 0 {
			line = append(line, ',')
		}
		if value == nil {
			value = []byte("null")
		}
		line = append(append(rawjson.AppendString(line, c.Fields[i].Name), ':'), value...)
	}
	return append(line, '}')
}

func (c *copier) copyJSONLines(in *bufio.Reader, out io.Writer) error {
	for scanner := jsonl.NewScanner(nil); !c.limitReached(); {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return nil
		} else if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		if err := c.copyObject(scanner, line[:len(line)-1], out); err != nil {
			return err
		}
	}
	return nil
}

func (c *copier) copyJSONArray(in *bufio.Reader, out io.Writer) error {
	d, w, scanner := json.NewDecoder(in), jsonl.Array.Lines.Write(out), jsonl.NewScanner(nil)
	if open, err := d.Token(); err != nil || open != json.Delim('[') {
		return c.schemaMismatch()
	}
	for !c.limitReached() && d.More() {
		var object json.RawMessage
		if d.Decode(&object) != nil {
			return c.schemaMismatch()
		}
		if err := c.copyObject(scanner, object, w); err != nil {
			return err
		}
	}
	if !c.limitReached() {
		if end, err := d.Token(); err != nil || end != json.Delim(']') {
			return io.ErrUnexpectedEOF
		}
	}
	return w.Close()
}
