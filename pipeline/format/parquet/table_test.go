package parquet

import (
	"bytes"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
)

func TestTableFields(t *testing.T) {
	type point struct {
		X int32  `parquet:"x,id(11)"`
		Y string `parquet:"y,dict,id(12)"`
	}
	type row struct {
		N      int32   `parquet:"n,id(1)"`
		F      float32 `parquet:"f,id(2)"`
		Price  int32   `parquet:"price,decimal(2:5),id(3)"`
		Day    int32   `parquet:"day,date,id(4)"`
		Point  *point  `parquet:"point,id(5)"`
		Points []point `parquet:"points,list,id(6)"`
	}
	var withIDs, withoutIDs bytes.Buffer
	if err := parquet.Write(&withIDs, []row{{-1, 0.1, -150, 1, &point{1, "a"}, []point{{2, "b"}, {3, "c"}}}, {}}); err != nil {
		t.Fatal(err)
	}
	if err := parquet.Write(&withoutIDs, []struct{ Old int32 }{{7}}); err != nil {
		t.Fatal(err)
	}
	type field = connector.Field
	evolved := []field{{ID: 12, Name: "x", Type: "string"}, {ID: 13, Name: "y", Type: "int"}, {ID: 14, Name: "z", Type: "date", Default: new("2024-05-31")}}
	for name, tc := range map[string]struct {
		field    field
		constant map[int]*string
		noIDs    bool
		want     string
	}{
		"renamed":           {field: field{ID: 1, Type: "long"}, want: "-1 0"},
		"dropped and added": {field: field{ID: 9, Type: "int", FileNames: []string{"n"}}, want: "null null"},
		"default":           {field: field{ID: 9, Type: "binary", Default: new("00FF")}, want: `\x00ff \x00ff`},
		"unused default":    {field: field{ID: 1, Type: "int", Default: new("5")}, want: "-1 0"},
		"constant":          {field: field{ID: 9, Type: "time"}, constant: map[int]*string{9: new("22:31:08.5")}, want: "22:31:08.5 22:31:08.5"},
		"null constant":     {field: field{ID: 9, Type: "int", Default: new("5")}, constant: map[int]*string{9: nil}, want: "null null"},
		"invalid constant":  {field: field{ID: 9, Type: "int"}, constant: map[int]*string{9: new("x")}, want: "invalid partition value"},
		"float to double":   {field: field{ID: 2, Type: "double"}, want: "0.10000000149011612 0"},
		"int to double":     {field: field{ID: 1, Type: "double"}, want: "-1 0"},
		"int to decimal":    {field: field{ID: 1, Type: "decimal(12, 2)"}, want: "-1.00 0.00"},
		"wider decimal":     {field: field{ID: 3, Type: "decimal(38,20)"}, want: "-1.50000000000000000000 0.00000000000000000000"},
		"date to timestamp": {field: field{ID: 4, Type: "timestamp"}, want: "1970-01-02T00:00:00 1970-01-01T00:00:00"},
		"other type":        {field: field{ID: 1, Type: "string"}, want: "but int32 in the file"},
		"other structure":   {field: field{ID: 5, Type: "int"}, want: "another structure"},
		"name mapping":      {field: field{ID: 1, Type: "int", FileNames: []string{"new", "Old"}}, noIDs: true, want: "7"},
		"no name mapping":   {field: field{ID: 1, Type: "int"}, noIDs: true, want: "no name mapping"},
		"members":           {field: field{ID: 5, Type: "struct", Fields: evolved}, want: `{"x":"a","y":null,"z":"2024-05-31"} null`},
		"only a new member": {field: field{ID: 5, Type: "struct", Fields: evolved[1:2]}, want: `{"y":null} null`},
		"members in a list": {
			field: field{ID: 6, Type: "list", Fields: []field{{ID: 7, Type: "struct", Fields: evolved}}},
			want:  `[{"x":"b","y":null,"z":"2024-05-31"},{"x":"c","y":null,"z":"2024-05-31"}] []`,
		},
	} {
		file := withIDs.Bytes()
		if tc.noIDs {
			file = withoutIDs.Bytes()
		}
		tc.field.Name = "f"
		k, err := columns.TableKind(&tc.field)
		if err != nil {
			t.Fatal(err)
		}
		src := columns.SourceOf([]plan.Field{k.Field("f")}).ForTableFile(&connector.TableSchema{ByID: true, Fields: []field{tc.field}}, &connector.DataFile{Constants: tc.constant})
		var got []string
		err = columns.EachOf(Format{}, src, bytes.NewReader(file), int64(len(file)), 10, func(r *columns.Rows, row int) {
			got = append(got, "null")
			if cell := r.Cells(row)[0]; cell != nil {
				got[row] = *cell
			}
		})
		if err == nil && strings.Join(got, " ") != tc.want || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %q and error %v, want %s", name, got, err, tc.want)
		}
	}
}
