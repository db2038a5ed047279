package infer

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Known gives columns what is known of them, whatever the first rows look like. A type may be missing.
func (t *Table) Known(columns []plan.Field) {
	for _, c := range columns {
		i := slices.IndexFunc(t.Fields, func(f plan.Field) bool { return f.Name == c.Name })
		if i < 0 {
			continue
		}
		f := &t.Fields[i]
		f.Nullable = f.Nullable || c.Nullable
		if c.Type == "" {
			continue
		}
		f.Type, f.Layout = c.Type, ""
		t.Notes = slices.DeleteFunc(t.Notes, func(n string) bool { return strings.HasPrefix(n, fmt.Sprintf("column %q is text", c.Name)) })
	}
}

// A source whose types are all known needs only enough rows to tell how its text is written.
const (
	typedSize = 256 << 10
	typedRows = 1000
)

// FilesKnowing is Files for a source that tells some of its columns. The caller applies them with Known.
func FilesKnowing(files []string, formatName string, how plan.Reading, known []plan.Field) (*Table, error) {
	if len(files) == 1 && len(known) > 0 && !slices.ContainsFunc(known, func(f plan.Field) bool { return f.Type == "" }) {
		// If the short sample does not do, the usual one decides and reports.
		if t, err := file(files[0], formatName, how, 0, typedSize); err == nil && t.Sampled >= typedRows && len(t.Fields) == len(known) {
			return t, nil
		}
	}
	return Files(files, formatName, how, 0)
}
