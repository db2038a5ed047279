package parquet

import (
	"bytes"
	"errors"
	"io"
	"strconv"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/format/columns"
)

func TestBloomFiltersSkipRowGroups(t *testing.T) {
	type row struct {
		Small int32  `parquet:"small"`
		Large int64  `parquet:"large"`
		Text  string `parquet:"text"`
	}
	var rows []row
	for i := -10; i <= 10; i += 2 {
		rows = append(rows, row{int32(i), int64(i), strconv.Itoa(i)})
	}
	var file bytes.Buffer
	filters := parquet.BloomFilters(parquet.SplitBlockFilter(64, "small"), parquet.SplitBlockFilter(64, "large"), parquet.SplitBlockFilter(64, "text"))
	if err := parquet.Write(&file, rows, filters); err != nil {
		t.Fatal(err)
	}
	fields := []plan.Field{{Name: "small", Type: "int32"}, {Name: "large", Type: "int64"}, {Name: "text", Type: "string"}}
	for condition, wantSkipped := range map[string]bool{
		"small == -3": true, "large == 5": true, `text == "3"`: true, "small in [1, 3, 5]": true, "small == 1 or large == 7": true,
		"small == -4": false, "large == 6": false, `text == "4"`: false, "small in [1, 2]": false, "small != 3": false, "small >= 3": false,
	} {
		n, err := expr.Parse(condition, fields, nil)
		if err != nil {
			t.Fatal(err)
		}
		r, err := Format{}.Open(columns.SourceOf(fields), bytes.NewReader(file.Bytes()), int64(file.Len()))
		if err != nil {
			t.Fatal(err)
		}
		Format{}.Skip(r, (&eval.Compiler{Fields: fields}).Excludes(n, true))
		if _, err := r.Next(); errors.Is(err, io.EOF) != wantSkipped {
			t.Errorf("%s: got %v, want skipped = %t", condition, err, wantSkipped)
		}
	}
}
