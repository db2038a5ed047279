package engine

import (
	"fmt"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// inPartition returns the rows of a sink with plan.Block.Range that lie in the run's partition, and rejects the others.
// Such a row would not be replaced when its own partition runs again.
func (in *blockInstance) inPartition(rows *vector.Batch) (*vector.Batch, error) {
	r, params := in.b.Range, in.w.r.job.Env.params
	from, to, err := r.Bounds(params)
	if err != nil {
		return nil, err
	}
	times := rows.Cols[plan.FieldIndex(in.b.Fields, r.Column)]
	in.rows = in.rows[:0]
	var rejects []sdk.Reject
	for row := range rows.Len {
		if seconds := times.N[row]; !times.IsNull(row) && seconds >= from.Unix() && seconds < to.Unix() {
			in.rows = append(in.rows, int32(row))
			continue
		}
		reject := sdk.RejectOf(rows.Origin(row), fmt.Errorf("%s does not lie in partition %s, from ${%s} to before ${%s}", r.Column, params[plan.ParamPartition], r.From, r.To))
		reject.Kind = sdk.KindEncode
		rejects = append(rejects, reject)
	}
	if err := in.rejectAll(rows.From, rejects); err != nil {
		return nil, err
	}
	return in.partitionRows.Keep(rows, in.rows, nil), nil
}
