package gostep

import (
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// infinitiesAmong returns a finder for the columns of in that user code receives as a time.Time, which has no infinity.
func infinitiesAmong(in, received []plan.Field) stored.InfinityFinder {
	return stored.NewInfinityFinder(in, func(f plan.Field) bool { return f.Type == "time" && plan.FieldIndex(received, f.Name) >= 0 })
}

// withoutInfinities returns a worker that rejects the rows with infinite times, and passes the others to push.
func withoutInfinities(infinities stored.InfinityFinder, push operator.Push) operator.Push {
	var finite vector.Batch
	return func(in *vector.Batch, out operator.Output) error {
		valid, err := operator.KeepValid(out, in, infinities.Find(in), &finite)
		if err != nil || valid != in && valid.Len == 0 {
			return err
		}
		return push(valid, out)
	}
}

// failureOf returns the entry of a row in the result of InfinityFinder.Find.
func failureOf(failures []error, row int) error {
	if failures == nil {
		return nil
	}
	return failures[row]
}
