package parquet

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
)

func TestSparkLegacyCalendar(t *testing.T) {
	type row struct {
		Date   int32            `parquet:"date,date,dict"`
		Micros int64            `parquet:"micros,timestamp(microsecond)"`
		Int96  deprecated.Int96 `parquet:"int96"`
	}
	const legacy = "version=3.5.0 legacyDateTime="
	for name, tc := range map[string]struct {
		metadata, column, stored, want string
		iceberg                        bool
	}{
		"date":            {metadata: legacy, column: "date", stored: "1001-01-07", want: "1001-01-01"},
		"Spark 2":         {metadata: "version=2.4.5", column: "date", stored: "0000-12-30", want: "0001-01-01"},
		"last Julian day": {metadata: legacy, column: "date", stored: "1582-10-14", want: "1582-10-04"},
		"reform":          {metadata: legacy, column: "date", stored: "1582-10-15", want: "1582-10-15"},
		"corrected":       {metadata: "version=3.5.0", column: "date", stored: "1001-01-07", want: "1001-01-07"},
		"Iceberg":         {metadata: legacy, column: "date", stored: "1001-01-07", want: "1001-01-07", iceberg: true},
		"timestamp":       {metadata: legacy, column: "micros", stored: "1001-01-07", want: "1001-01-01T00:00:00Z"},
		"local mean time": {metadata: legacy + " timeZone=America/Los_Angeles", column: "micros", stored: "1800-01-02", want: "1800-01-01T23:52:58Z"},
		"modern":          {metadata: legacy + " timeZone=America/Los_Angeles", column: "micros", stored: "2020-07-01", want: "2020-07-01T00:00:00Z"},
		"INT96":           {metadata: "version=3.0.1", column: "int96", stored: "1001-01-07", want: "1001-01-01T00:00:00Z"},
		"corrected INT96": {metadata: legacy, column: "int96", stored: "1001-01-07", want: "1001-01-07T00:00:00Z"},
	} {
		at, err := time.Parse(time.DateOnly, tc.stored)
		if err != nil {
			t.Fatal(err)
		}
		var options []parquet.WriterOption
		for pair := range strings.FieldsSeq(tc.metadata) {
			key, value, _ := strings.Cut(pair, "=")
			options = append(options, parquet.KeyValueMetadata("org.apache.spark."+key, value))
		}
		var file bytes.Buffer
		day := at.Unix() / 86400
		if err := parquet.Write(&file, []row{{int32(day), at.UnixMicro(), deprecated.Int96{2: uint32(day + julianEpoch)}}}, options...); err != nil {
			t.Fatal(err)
		}
		f := connector.Field{ID: 1, Name: "f", FileNames: []string{tc.column}, Type: "timestamptz"}
		if tc.column == "date" {
			f.Type = "date"
		}
		k, err := columns.TableKind(&f)
		if err != nil {
			t.Fatal(err)
		}
		src := columns.SourceOf([]plan.Field{k.Field("f")}).ForTableFile(&connector.TableSchema{ByID: tc.iceberg, Fields: []connector.Field{f}}, &connector.DataFile{})
		got := ""
		err = columns.EachOf(Format{}, src, bytes.NewReader(file.Bytes()), int64(file.Len()), 10, func(r *columns.Rows, row int) { got = *r.Cells(row)[0] })
		if err != nil || got != tc.want {
			t.Errorf("%s: got %s and error %v, want %s", name, got, err, tc.want)
		}
	}
}
