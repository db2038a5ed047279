package connector

// Ownership limits what a sink with mode=upsert deletes for a replacement or a truncate: only the rows that Writer wrote last.
// If the sink cannot tell whether a row is one of those, it must fail with Undecided instead of deleting or keeping the row.
type Ownership struct {
	// Writer identifies the pipeline. Unlike Publication.Series, it survives --reread and the loss of state.
	Writer string `json:"writer"`
	// Doubt is why a replacement may lack rows that are still valid, or empty. A replacement that would delete a row
	// must then fail with Undecided.
	Doubt string `json:"doubt,omitempty"`
}

// Undecided returns the error for rows that only the user can decide to delete or to keep.
func Undecided(rows int64, doubt string) error {
	return Invalid("write reread=replace on the sink to delete all rows that the pipeline does not write again, or reread=merge to keep them after --reread",
		"the pipeline has not written %d earlier rows again, and %s; nothing was written", rows, doubt)
}

// UnknownWriter is the doubt about rows that have no record of their writer.
const UnknownWriter = "they may be those of another writer"
