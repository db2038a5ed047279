package sqlendpoint

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/pipeline/sql/syntax"
)

// copyFormat is one of the formats in the description of COPY in PostgreSQL's manual.
type copyFormat struct {
	name, null string
	delimiter  byte
	hasHeader  bool
}

func parseCopyFormat(options map[string]string) (copyFormat, error) {
	f := copyFormat{name: strings.ToLower(options["format"]), null: `\N`, delimiter: '\t'}
	switch f.name {
	case "", "text":
	case "csv":
		f.null = ""
		f.delimiter = ','
	case "binary":
		if len(options) > 1 {
			return f, failure(codeSyntax, "", "the binary format has no options")
		}
	default:
		return f, failure(codeInvalidValue, "use text, csv or binary", "COPY format %q not recognized", f.name)
	}
	if null, ok := options["null"]; ok {
		f.null = null
	}
	if delimiter, ok := options["delimiter"]; ok {
		if len(delimiter) != 1 || !strings.Contains("\t ,;|:", delimiter) {
			return f, failure(codeNotSupported, "use a tab, a space, or one of , ; | :", "this COPY delimiter is not supported")
		}
		f.delimiter = delimiter[0]
	}
	f.hasHeader = options["header"] == "true" || options["header"] == "on"
	return f, nil
}

func (c *session) copyOut(ctx context.Context, s *syntax.Copy, p *portal) error {
	f, err := parseCopyFormat(s.Options)
	if err != nil {
		return err
	}
	result, err := c.startQuery(ctx, s.Query, p)
	if err != nil {
		return err
	}
	defer result.close()
	var (
		code    int16
		pending []byte // Clients expect the header of the binary format in one message with the first row.
		names   [][]byte
	)
	if f.name == "binary" {
		code = pgproto3.BinaryFormat
		pending = []byte("PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00")
	}
	for _, column := range result.columns() {
		names = append(names, []byte(column.Name))
	}
	c.send(&pgproto3.CopyOutResponse{OverallFormat: byte(code), ColumnFormatCodes: slices.Repeat([]uint16{uint16(code)}, len(names))})
	if f.hasHeader {
		c.send(&pgproto3.CopyData{Data: f.appendRow(nil, names)})
	}
	encoder := newEncoder(result.columns(), formats{code})
	count, err := c.eachRow(ctx, result, 0, func(values [][]byte) error {
		values, err := encoder.encode(values)
		if err == nil {
			pending = f.appendRow(pending, values)
			c.send(&pgproto3.CopyData{Data: pending})
			pending = pending[:0]
		}
		return err
	})
	if err != nil {
		return err
	}
	if f.name == "binary" {
		c.send(&pgproto3.CopyData{Data: append(pending, 0xff, 0xff)})
	}
	c.send(&pgproto3.CopyDone{})
	c.complete("COPY %d", count)
	return nil
}

func (f copyFormat) appendRow(dst []byte, values [][]byte) []byte {
	if f.name == "binary" {
		return appendBinaryRow(dst, values)
	}
	for i, value := range values {
		if i > 0 {
			dst = append(dst, f.delimiter)
		}
		switch {
		case value == nil:
			dst = append(dst, f.null...)
		case f.name == "csv":
			dst = f.appendCSV(dst, value, len(values) == 1)
		default:
			dst = f.appendText(dst, value)
		}
	}
	return append(dst, '\n')
}

func appendBinaryRow(dst []byte, values [][]byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(len(values)))
	for _, value := range values {
		size := int32(len(value))
		if value == nil {
			size = -1
		}
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(size)), value...)
	}
	return dst
}

func (f copyFormat) appendCSV(dst, value []byte, isAlone bool) []byte {
	endsData := isAlone && string(value) == `\.`
	if string(value) != f.null && !endsData && !bytes.ContainsAny(value, "\"\r\n") && bytes.IndexByte(value, f.delimiter) < 0 {
		return append(dst, value...)
	}
	dst = append(append(dst, '"'), bytes.ReplaceAll(value, []byte(`"`), []byte(`""`))...)
	return append(dst, '"')
}

func (f copyFormat) appendText(dst, value []byte) []byte {
	const special, letters = "\b\f\n\r\t\v\\", `bfnrtv\`
	for _, b := range value {
		if i := strings.IndexByte(special, b); i >= 0 {
			dst = append(dst, '\\', letters[i])
		} else if b == f.delimiter {
			dst = append(dst, '\\', b)
		} else {
			dst = append(dst, b)
		}
	}
	return dst
}
