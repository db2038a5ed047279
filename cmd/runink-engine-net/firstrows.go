package main

import (
	"fmt"
	"io"

	"github.com/runink/runink/internal/data/firstrows"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/rewriter"
)

func previewRows(req firstrows.Request, file *io.SectionReader) (t firstrows.Table, err error) {
	def := formats.Find(req.Format)
	if def == nil || def.Columns == nil {
		return t, fmt.Errorf("the web UI cannot preview the format %q", req.Format)
	}
	if req.IsArchive {
		if file, err = rewriter.FirstFile(file); err != nil {
			return t, err
		}
	}
	found, err := def.Columns.Inspect(file, file.Size(), req.Rows)
	if err != nil {
		return t, err
	}
	for _, f := range found.Fields {
		t.Columns = append(t.Columns, f.Name)
	}
	t.Rows = found.Rows
	return t, nil
}
