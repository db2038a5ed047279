package columns

import (
	"strings"

	"github.com/runink/runink/internal/plan"
)

// ShapeKey starts the keys of a file's metadata that hold a LostShape. Unless the metadata belongs to the column, the
// column's name follows.
const ShapeKey = "runink.shape:"

// LostShape returns the text of a field's shape if a file that stores it as written would not show that shape, and
// otherwise "". A source reads it back, so that a query means the same on a copy as on the original.
func LostShape(f, written *plan.Field, sink plan.TableOptions) string {
	if sampled := sink.Types[f.Name]; sampled != "" {
		return sampled
	}
	logical := f.WithoutLayout()
	shape := logical.Shape().String()
	isForeign := strings.Contains(shape, "["+plan.Enum(nil)) || strings.Contains(shape, "["+plan.Int128)
	mayBeText := f.Type == "duration" && !f.Storage().IsClock() // Only Arrow has a type for every duration.
	if isForeign || mayBeText || shape != written.Shape().String() {
		return shape
	}
	return ""
}
