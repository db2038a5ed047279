package infer

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

func TestKnownTypesShortenTheSample(t *testing.T) {
	for name, tc := range map[string]struct {
		width          int
		textType       string
		wantSampledAll bool
	}{
		"all types are known": {10, "string", false},
		"one type is missing": {10, "", true},
		"the rows are long":   {300_000, "string", true},
	} {
		file := filepath.Join(t.TempDir(), "rows.csv")
		row := "1," + strings.Repeat("x", tc.width) + "\n"
		if err := os.WriteFile(file, []byte("id,text\n"+strings.Repeat(row, 1<<20/len(row))), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := FilesWithKnownColumns([]string{file}, nil, "csv", plan.ReadOptions{}, []plan.Field{{Name: "id", Type: "int64"}, {Name: "text", Type: tc.textType}})
		if err != nil || got.SampledAll != tc.wantSampledAll || len(got.Fields) != 2 {
			t.Errorf("%s: table = %+v, %v; want 2 fields and SampledAll %t", name, got, err, tc.wantSampledAll)
		}
	}
}
