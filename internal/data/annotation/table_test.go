package annotation

import (
	"reflect"
	"strings"
	"testing"
)

func TestTableFieldsDescribeRow(t *testing.T) {
	fields, row := TableFields(), reflect.TypeFor[Row]()
	if len(fields) != row.NumField() {
		t.Fatalf("the table has %d columns, and a row %d", len(fields), row.NumField())
	}
	for i, f := range fields {
		name, _, isOptional := strings.Cut(row.Field(i).Tag.Get("json"), ",")
		if name != f.Name || isOptional && !f.Nullable {
			t.Errorf("column %+v does not describe %s", f, row.Field(i).Tag)
		}
	}
}
