package iceberg

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

// input is the rows of a publication, as one Parquet file for each checkpoint. The files may differ in their columns.
type input []inputFile

type inputFile struct {
	content     *io.SectionReader // nil if only the columns are known
	columns     []field           // replace those of the content, unless they are nil
	first, end  int64             // positions in the publication
	carrier     string            // see addedcolumns.go
	carried     []field
	keepsDigits bool        // see projection
	staged      *stagedFile // set if the content is a data file, which has no operations
}

func openInput(parts []connector.Part, carrier string) (in input, err error) {
	for _, part := range slices.Backward(parts) {
		for end := part.Size; end > 0; {
			size, rows, err := lastFile(io.NewSectionReader(part, 0, end))
			if err != nil {
				return nil, fmt.Errorf("read the sink's rows: %w", err)
			}
			end -= size
			in = append(in, inputFile{content: io.NewSectionReader(part, end, size), end: rows})
		}
	}
	slices.Reverse(in)
	for i := 1; i < len(in); i++ {
		in[i].first, in[i].end = in[i-1].end, in[i-1].end+in[i].end
	}
	for i := 0; i < len(in) && carrier != "" && err == nil; i++ {
		err = in[i].findCarried(carrier)
	}
	return in, err
}

func (in input) rows() int64 {
	if len(in) == 0 {
		return 0
	}
	return in[len(in)-1].end
}

// without returns some of the files. Their rows keep their positions.
func (in input) without(omit func(inputFile) bool) input {
	return slicesx.Without(in, omit)
}

func textField(name string) field { return field{Name: name, Type: dataType{kind: "string"}} }

// lastFile measures the last of several concatenated Parquet files, by adding up the sections that its footer lists.
func lastFile(r *io.SectionReader) (size, rows int64, err error) {
	const magic = "PAR1"
	file, err := openParquet(r)
	if err != nil {
		return 0, 0, err
	}
	var word [4]byte
	if _, err := r.ReadAt(word[:], r.Size()-8); err != nil {
		return 0, 0, err
	}
	size = int64(2*len(magic)+len(word)) + int64(binary.LittleEndian.Uint32(word[:]))
	for _, group := range file.Metadata().RowGroups {
		for _, c := range group.Columns {
			size += c.MetaData.TotalCompressedSize + int64(c.ColumnIndexLength) + int64(c.OffsetIndexLength)
		}
	}
	if _, err := r.ReadAt(word[:], r.Size()-size); err != nil || string(word[:]) != magic {
		return 0, 0, errors.Join(errors.New("a Parquet file does not start where its footer says"), err)
	}
	return size, file.NumRows(), nil
}

// scan reads the selected rows as the given fields of the table. Columns are matched by name.
func (in input) scan(fields []field, s selection, visit rowFunc) error {
	for _, f := range in {
		if f.content != nil && f.first < s.to && f.end > s.from {
			if err := f.scan(fields, s, visit); err != nil {
				return err
			}
		}
	}
	return nil
}

// scanOwn reads the Parquet columns of one file.
func (f *inputFile) scanOwn(fields []field, s selection, visit rowFunc) error {
	p := projection{
		fields:      fields,
		keepsDigits: f.keepsDigits,
		matches:     func(f *field, c *parquet.Column) bool { return f.Name == c.Name() },
		missing:     func(f *field) (parquet.Value, error) { return parseDefault(f, defaultText(f.WriteDefault)) },
	}
	return p.scan(f.content, f.first, s, visit)
}

// fields returns the columns that occur in any of the files.
func (in input) fields(formatVersion int) (all []field, err error) {
	for _, f := range in {
		fields, err := f.fields(formatVersion)
		if err != nil {
			return nil, err
		}
		all = new(evolution).merge(all, fields, "")
	}
	return all, nil
}

func (f *inputFile) fields(formatVersion int) ([]field, error) {
	if f.columns != nil {
		return f.columns, nil
	}
	file, err := openParquet(f.content)
	if err != nil {
		return nil, err
	}
	fields, err := fieldsOf(file.Root().Columns(), formatVersion)
	return append(fields, f.carried...), err
}
