package changelog

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// The values of an operation column.
const opInsert, opUpdate, opDelete = "insert", "update", "delete"

// Table defines the step that turns the rows of a change data capture source into a changelog. It drops the operation
// column, which plan.Step.Fields names.
var Table = operator.Def{Name: "table", Bind: bindTable, Properties: func(*plan.Step) operator.Properties {
	return operator.Properties{OneToOne: true, CopiesUnread: true, Auxiliary: true}
}}

type table struct {
	projection *operator.Projection
	operation  int
}

func bindTable(s *operator.Setup) (operator.Operator, error) {
	columns, err := operator.Columns(s.In(0), s.Block.Step.Fields...)
	if err != nil || len(columns) != 1 {
		return nil, errs.E(errs.Invalid, "read fields", "%q is not an operation column", s.Block.Step.Fields)
	}
	return &table{operator.Project(s.In(0), s.Out()), columns[0]}, nil
}

// Use implements operator.Operator.
func (t *table) Use(out []bool) [][]bool {
	return [][]bool{operator.WithColumns(t.projection.Reads(out), t.operation)}
}

// Worker implements operator.Operator.
func (t *table) Worker(int, int) operator.Push {
	var (
		projected, selected vector.Batch
		origins             vector.Origins
		inserts, deletes    []int32
	)
	return func(in *vector.Batch, out operator.Output) error {
		inserts, deletes = inserts[:0], deletes[:0]
		for row := range in.Len {
			switch op := in.Cols[t.operation].String(row); op {
			case opInsert:
				inserts = append(inserts, int32(row))
			case opDelete:
				deletes = append(deletes, int32(row))
			default:
				return errs.E(errs.Invalid, "", "the source sent the operation %q, without the row that it replaces", op).
					WithHint("its connector must send an update as a delete and an insert; see connector.Usage")
			}
		}
		t.projection.Apply(&projected, in)
		origins, projected.From = *in.From, &origins
		for i, rows := range [2][]int32{inserts, deletes} {
			if origins.Retracts = i == 1; len(rows) == 0 {
				continue
			}
			if err := out.Emit(selected.Keep(&projected, rows, nil)); err != nil {
				return err
			}
		}
		return nil
	}
}
