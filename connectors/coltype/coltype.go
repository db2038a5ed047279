// Package coltype describes the columns of external systems by their logical types.
package coltype

import (
	"cmp"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/sdk/connector"
)

// Column returns a nullable column of a source. types.Null stands for a type that Runink lacks, and reads as text.
func Column(name string, t types.Type) connector.Column {
	c := connector.Column{Name: name, Type: Basic(t), Declared: Declared(t), Nullable: true}
	if t == types.Date {
		c.Layout = time.DateOnly
	}
	return c
}

// Declared returns connector.Column.Declared, which is empty if any part of the type is types.Null.
func Declared(t types.Type) string {
	if t.Contains(types.NullKind) {
		return ""
	}
	return t.String()
}

// Basic returns connector.Column.Type. Stored plans read a column as this type, so it must not change.
func Basic(t types.Type) string {
	switch {
	case t == types.Uint(64):
		return "uint64"
	case t.Kind == types.DecimalKind:
		return plan.DecimalOf(int(t.Digits), int(t.Scale))
	case t.IsNested():
		return "json"
	}
	return cmp.Or(basicTypes[t.Kind], "string")
}

var basicTypes = map[types.Kind]string{
	types.BooleanKind: "bool", types.IntegerKind: "int64", types.FloatKind: "float64",
	types.DateKind: "time", types.TimestampKind: "time", types.JSONKind: "json",
}

// Decimal returns DECIMAL(digits, scale), or types.Null if Runink has no such type.
func Decimal(digits, scale int) types.Type {
	if !types.IsDecimal(digits, scale) {
		return types.Null
	}
	return types.Decimal(digits, scale)
}
