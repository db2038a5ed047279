package mysql

import (
	"bufio"
	"context"
	"database/sql/driver"
	"io"
	"slices"

	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/sdk/connector"
)

// inspectFollowed checks that a table supports change data capture, and passes its definition to use.
func (p *parsedEndpoint) inspectFollowed(ctx context.Context, auth string, use func(*server, *definition) error) error {
	s, err := connectServer(ctx, p, auth)
	if err != nil {
		return err
	}
	defer s.disconnect()
	d, err := s.inspect(ctx, s.canonical(p.tableName()), nil)
	if err != nil {
		return err
	}
	return use(s, &d)
}

// followedTypes returns the columns of a change data capture source.
func (p *parsedEndpoint) followedTypes(ctx context.Context, auth string) (types []connector.Column, err error) {
	err = p.inspectFollowed(ctx, auth, func(s *server, d *definition) error {
		types, err = s.types(ctx, p)
		for i, c := range types {
			// The present values of a text column do not show whether future values are JSON.
			if slices.Contains(d.Columns, field{Name: c.Name, Type: "json"}) {
				types[i].Type = "json"
			} else if c.Type == "json" {
				types[i].Type = "string"
			}
		}
		return err
	})
	return append(types, connector.Column{Name: cdcrow.OpColumn, Type: "string"}), err
}

// writeSample writes the first rows of a change data capture source, as the pipeline will receive them.
func (p *parsedEndpoint) writeSample(ctx context.Context, auth string, w io.Writer) error {
	return p.inspectFollowed(ctx, auth, func(s *server, d *definition) error {
		var row encodedRow
		encoder, out := newRowEncoder(d, nil), bufio.NewWriterSize(w, flushSize)
		err := s.eachRow(ctx, d.chunkQuery(nil), func(values []driver.Value) error {
			if err := encoder.encode(&row, values); err != nil {
				return err
			}
			_, err := out.Write(cdcrow.AppendLine(out.AvailableBuffer(), row.object, "insert"))
			return err
		})
		if err != nil {
			return err
		}
		return out.Flush()
	})
}
