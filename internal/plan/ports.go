package plan

// Letters reports whether the edge carries the lines of a dead letter. Another edge of a port carries rows, to the step that
// the compiler adds for the port's readers; the lineage of that step's columns is always known.
func (e *Edge) Letters() bool { return e.Port != "" && e.Schema == "" }

// RejectedPII is the mark of the columns that quote a rejected row. Such a row can hold anything, also what no contract names.
const RejectedPII = "rejected row"

// RejectedFields returns the columns of the stream X.rejected, which are the members of a dead letter's line.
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
