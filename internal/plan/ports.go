package plan

// Ports lists the outputs that a block can have in addition to its main stream.
var Ports = []string{"rejected", "late", "unmatched"}

// CarriesDeadLetters reports whether the edge carries dead-letter lines. Any other edge from a port carries rows,
// and leads to a pass-through step that the compiler inserts for the port's consumers. The column lineage of that
// step is always known.
func (e *Edge) CarriesDeadLetters() bool { return e.Port != "" && e.Schema == "" }

// RejectedPII is the PII mark of the columns that quote a rejected row. A rejected row can contain anything,
// including data that no contract describes.
const RejectedPII = "rejected row"

// RejectedFields returns the columns of the stream X.rejected. They match the members of a dead-letter line.
func RejectedFields() []Field {
	return []Field{
		{Name: "kind", Type: "string"},
		{Name: "rule", Type: "string", Nullable: true},
		{Name: "field", Type: "string", Nullable: true},
		{Name: "step", Type: "string"},
		{Name: "source", Type: "string"},
		{Name: "file", Type: "string", Nullable: true},
		{Name: "offset", Type: "int64", Nullable: true},
		{Name: "error", Type: "string", Nullable: true, PII: RejectedPII},
		{Name: "original", Type: "string", Nullable: true, PII: RejectedPII},
		{Name: "original_base64", Type: "string", Nullable: true, PII: RejectedPII},
	}
}
