// Package logicaltype names the types of columns for users.
package logicaltype

import (
	"fmt"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Of names what a column's values mean, such as date for a time without hours. It returns "" if the field's
// type says as much. It works on shapes, because a node's binary does not link package types.
func Of(f *plan.Field) string {
	if f.Type != "time" && f.Stored == "" {
		return ""
	}
	return shapeName(f.Shape())
}

func shapeName(s plan.Shape) string {
	var parts []string
	for _, part := range s.Of {
		parts = append(parts, strings.TrimSpace(part.Name+" "+shapeName(part)))
	}
	scale, isDecimal := plan.Scale(s.Type)
	switch storage := s.Storage(); {
	case len(parts) > 0:
		return s.Type + "(" + strings.Join(parts, ", ") + ")"
	case isDecimal:
		return fmt.Sprintf("decimal(%d,%d)", s.Digits(), scale)
	case s.IsDateOnly():
		return "date"
	case s.Type == "time" && (storage.Zone == plan.Local || storage.Int96):
		return "timestamp"
	case s.Type == "time":
		return "timestamptz"
	case storage.IsClock():
		return "time of day"
	case s.Type != "string" || s.Stored == "":
		return s.Type
	case strings.HasPrefix(s.Stored, plan.Bytes):
		return plan.Binary
	}
	return s.Stored
}
