package ui

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/klauspost/compress/zstd"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/firstrows"
)

// Limits on the sample of an output that is displayed.
const (
	sampleRows    = 20
	sampleColumns = 100
	sampleCell    = 200      // characters per cell
	sampleBytes   = 1 << 20  // bytes per part, both before and after decompression
	sampleWindow  = 32 << 20 // the largest zstd window, in bytes
)

// sample holds the first rows of an output.
type sample struct {
	columns []string
	rows    []map[string]string // a null value has no key
	masked  []string            // the columns that the server has masked
}

// isText reports whether this package parses the format itself. Options.FirstRows reads all other formats.
func isText(format string) bool { return format == "csv" || format == "json" || format == "jsonl" }

// read adds rows from head, which holds at most the first sampleBytes of a part and may end in the middle of a row.
func (s *sample) read(sink *v1.RunBlock, head []byte) error {
	text, err := decompressHead(sink.GetCompression(), head)
	if err != nil && (len(head) < sampleBytes || len(text) == 0) {
		return err
	}
	complete := len(head) < sampleBytes && len(text) < sampleBytes
	if sink.GetFormat() == "csv" {
		err = s.readCSV(text, rune(cmp.Or(sink.GetDelimiter(), ",")[0]), complete)
	} else {
		err = s.readJSON(text, sink.GetFormat() == "json")
	}
	if !complete || errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (s *sample) add(t firstrows.Table) {
	s.columns = t.Columns
	for _, cells := range t.Rows {
		row := map[string]string{}
		for i, cell := range cells {
			if cell != nil {
				row[t.Columns[i]] = *cell
			}
		}
		s.rows = append(s.rows, row)
	}
}

func (s *sample) readCSV(text []byte, delimiter rune, complete bool) (err error) {
	r := csv.NewReader(bytes.NewReader(text))
	r.Comma = delimiter
	if s.columns, err = r.Read(); err != nil {
		return err
	}
	for len(s.rows) < sampleRows {
		values, err := r.Read()
		if err != nil || !complete && r.InputOffset() == int64(len(text)) {
			return err
		}
		row := map[string]string{}
		for i, name := range s.columns {
			row[name] = values[i]
		}
		s.rows = append(s.rows, row)
	}
	return nil
}

func (s *sample) readJSON(text []byte, array bool) error {
	d := json.NewDecoder(bytes.NewReader(text))
	if array {
		if _, err := d.Token(); err != nil {
			return err
		}
	}
	for len(s.rows) < sampleRows && d.More() {
		if err := s.readObject(d); err != nil {
			return err
		}
	}
	return nil
}

// readObject reads one row token by token, which preserves the order of the columns and the exact digits of numbers.
func (s *sample) readObject(d *json.Decoder) error {
	if open, err := d.Token(); err != nil || open != json.Delim('{') {
		return cmp.Or(err, errors.New("a row is not a JSON object"))
	}
	row := map[string]string{}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return err
		}
		var raw json.RawMessage
		if err := d.Decode(&raw); err != nil {
			return err
		}
		name, value := fmt.Sprint(key), string(raw)
		if len(s.columns) <= sampleColumns && !slices.Contains(s.columns, name) {
			s.columns = append(s.columns, name)
		}
		switch raw[0] {
		case 'n':
			continue
		case '"':
			if err := json.Unmarshal(raw, &value); err != nil {
				return err
			}
		}
		row[name] = value
	}
	if _, err := d.Token(); err != nil {
		return err
	}
	s.rows = append(s.rows, row)
	return nil
}

func (s *sample) numeric(column string) bool {
	return !slices.ContainsFunc(s.rows, func(row map[string]string) bool {
		_, err := strconv.ParseFloat(cmp.Or(row[column], "0"), 64)
		return err != nil
	})
}

// html renders the rows. head renders the heading of a column.
func (s *sample) html(head func(column string) g.Node) g.Node {
	columns, class := s.columns[:min(len(s.columns), sampleColumns)], map[string]string{}
	for _, c := range columns {
		if s.numeric(c) {
			class[c] = "number"
		}
	}
	return h.Div(h.Class("sample"),
		grid(g.Map(columns, func(c string) g.Node { return columnHead(class[c], head(c)) }), g.Map(s.rows, func(row map[string]string) g.Node {
			return h.Tr(g.Map(columns, func(c string) g.Node {
				if value, ok := row[c]; ok {
					return cell(class[c], g.Text(truncate(value, sampleCell)))
				}
				return cell(class[c], h.I(h.Class("quiet"), g.Text("null")))
			}))
		})),
		g.If(len(columns) < len(s.columns), mutedText(fmt.Sprintf("Only the first %d columns are shown.", sampleColumns))))
}

func decompressHead(compression string, head []byte) ([]byte, error) {
	text, err := decompressor(compression, bytes.NewReader(head))
	if err != nil {
		return nil, err
	}
	defer text.Close()
	return io.ReadAll(io.LimitReader(text, sampleBytes))
}

func decompressor(compression string, r io.Reader) (io.ReadCloser, error) {
	switch compression {
	case "gzip":
		return gzip.NewReader(r)
	case "zstd":
		text, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(sampleWindow))
		if err != nil {
			return nil, err
		}
		return text.IOReadCloser(), nil
	}
	return io.NopCloser(r), nil
}
