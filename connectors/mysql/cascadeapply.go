package mysql

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/go-mysql-org/go-mysql/replication"
)

// canApply reports whether the row store can repeat the cascade that an event has fired.
func (r *cdcReader) canApply(t *followedTable, c *cascade, e *replication.RowsEvent) bool {
	isDelete := e.Type() == replication.EnumRowsEventTypeDelete
	isRecursive := slices.ContainsFunc(t.Cascades, func(c cascade) bool { return c.Child == c.Parent })
	switch {
	case t.Links == nil || t.InexactLinks || !hasCompleteRows(e):
		return false
	case !isDelete && (!c.Patches || c.Child == c.Parent):
		return false
	case isRecursive && t.Stage != stageComplete: // The cascade may pass through rows that have not been read yet.
		return false
	case r.tx.replayed: // It may hit rows that are newer. Only if they are direct children does the log restore them.
		return isDelete && !isRecursive && t.Ancestors == nil
	}
	return true
}

// applyCascade repeats what an event of the parent table did through cascade n.
func (r *cdcReader) applyCascade(ctx context.Context, t *followedTable, n int, e *replication.RowsEvent) error {
	c := &t.Cascades[n]
	parent := link{Cascade: n, Fields: c.parentFields()}
	columns, err := r.server.logColumns(ctx, e.Table, parent.Fields)
	if errors.Is(err, errColumnNotLogged) {
		return r.repair(c.cause(), t)
	} else if err != nil {
		return err
	}
	images := 2 // the old row and the new row
	if e.Type() == replication.EnumRowsEventTypeDelete {
		images = 1
	}
	for rows := range slices.Chunk(e.Rows, images) {
		exact, err := t.cascadeFrom(ctx, &parent, columns, rows)
		if err != nil {
			return err
		}
		if !exact {
			return r.repair(c.cause(), t)
		}
		r.tx.applied = true
		if err := r.flushIfFull(t); err != nil {
			return err
		}
	}
	return nil
}

// cascadeFrom handles the delete or update of one parent row. It does nothing unless all IDs are exact.
func (t *followedTable) cascadeFrom(ctx context.Context, parent *link, columns []logColumn, rows [][]any) (exact bool, err error) {
	before, beforeErr := appendConverted(ctx, nil, columns, rows[0])
	after, afterErr := appendConverted(ctx, nil, columns, rows[len(rows)-1])
	isUpdate := len(rows) > 1
	if err := errors.Join(beforeErr, afterErr); err != nil || isUpdate && reflect.DeepEqual(before, after) {
		return true, err
	}
	id, exact, err := parent.id(before)
	if id == nil || !exact || err != nil {
		return exact, err
	}
	var patch []byte
	switch c := &t.Cascades[parent.Cascade]; {
	case isUpdate && !c.NullsOnUpdate:
		patch, exact, err = t.patch(parent.Cascade, after)
	case isUpdate || c.NullsOnDelete:
		patch, exact, err = t.patch(parent.Cascade, nil)
	}
	if exact && err == nil {
		t.changes.Cascade(id, patch)
	}
	return exact, err
}
