package plan

// Guesses lists what the compiler assumed about the rows of a block, although the user did not declare it. A row that
// contradicts a guess fails the run, whatever Block.OnError says, because only the user's own rules may cost a row.
// Guesses require plan version 6.
type Guesses struct {
	// Types lists the columns whose type is inferred. For a sink, it lists those whose Field.Stored is inferred.
	Types []string `json:"types,omitempty"`
	// NotNull lists the columns of a source that are assumed to have a value in every row.
	NotNull []string `json:"not_null,omitempty"`
	// NoOtherColumns is true if the results would lack a column that the source's files have and its schema does not.
	NoOtherColumns bool `json:"no_other_columns,omitempty"`
	// NoTotals is true if a step would combine a row of totals in the source's files with the records above it.
	NoTotals bool `json:"no_totals,omitempty"`
}

// Assumptions returns what the compiler assumed about the block's rows, which may be nothing.
func (b *Block) Assumptions() Guesses {
	if b.Guessed == nil {
		return Guesses{}
	}
	return *b.Guessed
}

// RefusesAmbiguousFiles reports whether a run fails if a file can be read in two ways that give different results. The
// stored plans of earlier versions keep their results.
func (p *Plan) RefusesAmbiguousFiles() bool { return p.Version >= 6 }
