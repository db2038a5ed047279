package main

import (
	"context"
	"fmt"
	"os"

	"github.com/runink/runink/sdk/connector"
)

// warnOfReferences tells of the foreign keys from a streaming sink's table to others. Each sink has transactions of its own, so a
// row can arrive before the row that it refers to.
func (w *writer) warnOfReferences(ctx context.Context) error {
	if !w.shared && w.at.operation == "" {
		return nil
	}
	keys, err := texts(ctx, w.c, `SELECT conname || ' to ' || confrelid::regclass FROM pg_constraint
		WHERE contype = 'f' AND conrelid = $1 AND confrelid <> conrelid AND conparentid = 0 ORDER BY conname`, w.t.oid)
	for _, key := range keys {
		fmt.Fprintf(os.Stderr, "warning: table %s has the foreign key %s. The changes of two tables arrive in separate transactions, so the key can refuse "+
			"rows or hold the sink up; drop it from the copy\n", w.at.Table, key)
	}
	return err
}

// awaitReference makes the breach of a foreign key an error that can pass, because another sink may be about to write or delete
// the other row.
func awaitReference(err error) error {
	return &connector.Error{
		Err:  fmt.Errorf("%w; the sink waits for the other table", answered(err).Err),
		Hint: "if this lasts, drop the foreign key from the copy, or give the sink on_error=dlq to go on without such rows",
	}
}
