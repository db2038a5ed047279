package engine

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
)

// checkInsertsOnly fails if a source with plan.Flow.InsertsOnly has read any other change. Rejecting that change would
// leave the results wrong.
func (in *blockInstance) checkInsertsOnly(rows *vector.Batch) error {
	only := in.b.Flow.InsertsOnly
	column := plan.FieldIndex(in.b.Fields, only.Operation)
	operations := new(vector.Batch).Load(rows, []int{column}).Cols[column]
	for row := range rows.Len {
		if operation := operations.String(row); operation != "insert" {
			return errs.E(errs.Invalid, "read changes", "source %s has a change with %s = '%s', which %s would treat as a new row", in.b.Name, only.Operation, operation, only.Reader).
				WithHint(`to ignore such changes, first keep the rows whose %s is 'insert'; to compute over the table's current rows, write the window or join in SQL`, only.Operation)
		}
	}
	return nil
}
