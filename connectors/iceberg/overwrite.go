package iceberg

import (
	"context"
	"slices"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/sdk/connector"
)

// removeOverwritten removes the rows that a sink with mode=replace or mode=overwrite replaces.
func (o *options) removeOverwritten(ctx context.Context, d *draft) error {
	d.removesAll = d.removesAll || o.mode == modeReplace
	if o.mode != modeOverwrite {
		return nil
	}
	column, within, err := o.rangeIn(d.table)
	if err != nil {
		return err
	}
	found, t := matches{}, d.table
	var files []*liveFile
	err = t.eachFileOf(ctx, t.current(), func(f *liveFile) error {
		bounds := t.rangesOf(f, []field{column})[0]
		if !bounds.min.IsNull() && (integerOf(bounds.max) < within[0] || integerOf(bounds.min) >= within[1]) {
			return nil
		}
		err := t.scan(ctx, f, []field{column}, allExcept(nil), func(position int64, row parquet.Row) error {
			if v := row[0]; !v.IsNull() && integerOf(v) >= within[0] && integerOf(v) < within[1] {
				found.add(f.FilePath(), position)
			}
			return nil
		})
		if found[f.FilePath()] != nil {
			files = append(files, f)
		}
		return err
	})
	if err != nil {
		return err
	}
	return found.deleteRows(ctx, d, files)
}

// rangeIn returns the column of the sink's range, and its bounds in the column's unit.
func (o *options) rangeIn(t *table) (column field, bounds [2]int64, _ error) {
	r := o.timeRange
	if r == nil {
		return column, bounds, connector.InvalidField(optionMode, "add @partitioned to the pipeline", "mode=overwrite requires a partition")
	}
	misfit := connector.InvalidField(optionTime, "use a column of timestamps, or convert the values to dates before the sink",
		"the table has no column %s that can hold the times of the partition", r.Column)
	i := slices.IndexFunc(t.fields(), func(f field) bool { return f.Name == r.Column && f.Type.unit() > 0 && f.Type.kind != "time" })
	if i < 0 {
		return column, bounds, misfit
	}
	column = t.fields()[i]
	for k, limit := range []time.Time{r.From, r.To} {
		v, err := column.Type.fromTime(limit.Unix(), time.Second)
		if err != nil {
			return column, bounds, misfit
		}
		bounds[k] = integerOf(v)
	}
	return column, bounds, nil
}
