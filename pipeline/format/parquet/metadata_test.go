package parquet

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/parquet-go/parquet-go"
)

func TestMetadataAgreesWithTheLibrary(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.parquet")
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		in := bytes.NewReader(data)
		want, wantErr := parquet.OpenFile(in, in.Size(), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
		got, err := open(in, in.Size())
		if (err == nil) != (wantErr == nil) {
			t.Errorf("%s: error = %v, want %v", path, err, wantErr)
		}
		if err != nil || wantErr != nil {
			continue
		}
		for i, g := range want.Metadata().RowGroups {
			for k, chunk := range g.Columns {
				c, m := got.groups[i].chunks[k], chunk.MetaData
				a := []any{got.groups[i].rows, c.codec, c.values, c.place.To - c.place.From, c.nulls, c.minimum, c.maximum}
				b := []any{g.NumRows, m.Codec, m.NumValues, m.TotalCompressedSize, m.Statistics.NullCount, m.Statistics.MinValue, m.Statistics.MaxValue}
				if !reflect.DeepEqual(a, b) {
					t.Errorf("%s, row group %d, column %d: got %#v, want %#v", path, i, k, a, b)
				}
			}
		}
	}
}
