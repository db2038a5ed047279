// Package blob reads each file as one row, whatever the file contains. It reads the content only if a step uses it.
package blob

import (
	"fmt"
	"io"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Def describes the format. No file name implies it, and no sink writes it.
var Def = format.Def{
	Name: plan.BlobFormat, Doc: "One row for each file, with its `path`, `size` and `content`. See [documents.md](../pipelines/documents.md)",
	Columns: Format{},
}

// MaxSize is the size of the largest file whose content a row can hold, in bytes.
const MaxSize = 64 << 20

// The names of the columns.
const (
	pathColumn    = "path"
	sizeColumn    = "size"
	contentColumn = "content"
)

var columnNames = []string{pathColumn, sizeColumn, contentColumn}

func kindOf(column string) columns.Kind {
	switch column {
	case sizeColumn:
		return columns.KindOf("int64")
	case contentColumn:
		return columns.StoredKind("string", plan.Bytes)
	}
	return columns.KindOf("string")
}

// Fields returns the columns of every source in this format.
func Fields() (fields []plan.Field) {
	for _, name := range columnNames {
		kind := kindOf(name)
		fields = append(fields, kind.Field(name))
	}
	return fields
}

// Format implements format.Columnar.
type Format struct{}

// Inspect implements format.Columnar. It returns no rows, because it does not know the file's path.
func (Format) Inspect(io.ReaderAt, int64, int) (*format.Table, error) {
	return &format.Table{Fields: Fields(), Total: 1}, nil
}

// Open implements format.Columnar.
func (Format) Open(src *format.Source, in io.ReaderAt, size int64) (format.ColumnReader, error) {
	const op = "read file"
	r := &reader{path: src.Path, in: in, size: size}
	for i := range src.Columns {
		c, err := columns.New(src, i)
		switch {
		case err != nil:
		case c.IsPartition():
		case slices.Contains(columnNames, c.Name):
			err = c.Bind(op, c.Name, kindOf(c.Name))
		case !c.Optional:
			err = errs.E(errs.Invalid, op, "format blob has no column %q", c.Name).WithHint("its columns are path, size and content")
		}
		if err != nil {
			return nil, err
		}
		r.columns = append(r.columns, c)
	}
	return r, nil
}

// ForSink implements format.Columnar.
func (f Format) ForSink(plan.TableOptions) format.Columnar { return f }

// Create implements format.Columnar. It always fails.
func (Format) Create(io.Writer, []plan.Field) (format.ColumnWriter, error) {
	return nil, errOnlySources()
}

// CheckRows implements format.Columnar. It always fails.
func (Format) CheckRows([]byte, int, []plan.Field) ([]error, error) { return nil, errOnlySources() }

func errOnlySources() error {
	return errs.E(errs.Unimplemented, "write file", "format blob is supported only for sources").WithHint("write Parquet, which can hold bytes")
}

// reader has one part, with one row.
type reader struct {
	path    string
	in      io.ReaderAt
	size    int64
	columns []*columns.Column
	done    bool
}

// Notes implements format.ColumnReader.
func (*reader) Notes() []string { return nil }

// Close implements format.ColumnReader.
func (*reader) Close() error { return nil }

// Next implements format.ColumnReader.
func (r *reader) Next() (format.ColumnPart, error) {
	if r.done {
		return nil, io.EOF
	}
	r.done = true
	return &part{columns.Part{Count: 1, Load: r.load}, r}, nil
}

func (r *reader) readsContent() bool {
	return slices.ContainsFunc(r.columns, func(c *columns.Column) bool { return c.Name == contentColumn && !c.Unused })
}

func (r *reader) load() (*columns.Rows, error) {
	rows := &columns.Rows{Columns: r.columns, Pages: make([][]*columns.Page, len(r.columns))}
	for i, c := range r.columns {
		if c.Unused || c.IsPartition() || !slices.Contains(columnNames, c.Name) {
			continue
		}
		values, err := r.values(c.Name)
		if err != nil {
			return nil, err
		}
		rows.Pages[i] = []*columns.Page{{To: 1, Values: values}}
	}
	return rows, nil
}

func (r *reader) values(column string) (*columns.Values, error) {
	v := &columns.Values{}
	switch {
	case column == sizeColumn:
		v.N = []uint64{uint64(r.size)}
		return v, nil
	case column == pathColumn:
		v.Data = []byte(r.path)
	case r.size <= MaxSize: // Otherwise Fill rejects the row.
		content := make([]byte, r.size)
		if _, err := io.ReadFull(io.NewSectionReader(r.in, 0, r.size), content); err != nil {
			return nil, errs.WrapAs(errs.Unavailable, "read file", err)
		}
		v.Data, v.ValidUTF8 = columns.AppendHex(make([]byte, 0, 2+2*r.size), content), true
	}
	v.AppendText()
	return v, nil
}

type part struct {
	columns.Part
	file *reader
}

// Fill implements format.ColumnPart. It rejects a file whose content is needed and too large.
func (p *part) Fill(b *vector.Batch, from, to int) ([]sdk.Reject, error) {
	rejects, err := p.Part.Fill(b, from, to)
	if err != nil || from == to || p.file.size <= MaxSize || !p.file.readsContent() {
		return rejects, err
	}
	return []sdk.Reject{{Kind: sdk.KindDecode, Field: contentColumn, Err: fmt.Errorf("the file has %d bytes, and the limit is %d MiB", p.file.size, MaxSize>>20)}}, nil
}

// AppendJSON implements format.ColumnPart. It omits the content, which would make a dead letter twice as large as the file.
func (p *part) AppendJSON(dst []byte, _ int) []byte {
	dst = rawjson.AppendString(append(dst, `{"path":`...), p.file.path)
	return fmt.Appendf(dst, `,"size":%d}`, p.file.size)
}
