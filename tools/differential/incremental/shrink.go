package incremental

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// shrink returns a smaller trial that also fails, and its error. A failure that depends on timing may not shrink at all.
func (r *runner) shrink(ctx context.Context, t trial, failure error) (trial, error) {
	if slices.ContainsFunc(t.history, func(tx transaction) bool { return tx.hasBadValues }) {
		return t, failure // A smaller trial could lack a correction, or the sink that refuses a value.
	}
	try := func(change func(*trial)) bool {
		if errors.Is(failure, errStalled) { // Each attempt would take stallTimeout.
			return false
		}
		smaller := t
		change(&smaller)
		err := r.run(ctx, smaller)
		if err != nil {
			t, failure = smaller, err
		}
		return err != nil
	}
	keep := func(queries ...query) bool { return try(func(t *trial) { t.queries = queries }) }
	if wrong, ok := errors.AsType[*wrongResult](failure); ok {
		keep(wrong.query)
	}
	for len(t.queries) > 1 {
		if half := len(t.queries) / 2; !keep(t.queries[:half]...) && !keep(t.queries[half:]...) {
			return t, failure
		}
	}
	for shrunk := true; shrunk; {
		q := t.queries[0]
		shrunk = slices.ContainsFunc(q.root.inputs, func(in *relation) bool {
			return in.sql != "" && keep(query{name: q.name, root: in, columns: columnNames()})
		})
	}
	if t.lowMemory {
		try(func(t *trial) { t.lowMemory = false })
	}
	for size := len(t.history); size > 0; size /= 2 {
		for end := len(t.history); end >= size; end -= size {
			try(func(t *trial) { t.history = slices.Concat(t.history[:end-size], t.history[end:]) })
		}
	}
	return t, failure
}

// save writes the files with which a person can repeat the trial.
func (t trial) save(dir string) error {
	var history, queries strings.Builder
	for i, tx := range t.history {
		fmt.Fprintf(&history, "%s-- %s\n\n", tx.sql(i+1), tx.then)
	}
	for _, q := range t.queries {
		fmt.Fprintf(&queries, "-- %s\n%s;\n\n", q.name, q.reference())
	}
	err := os.MkdirAll(dir, 0o755)
	for name, text := range map[string]string{
		pipelineFile: t.pipeline(), "setup.sql": script(t.setup) + t.createSinks(), "history.sql": history.String(), "queries.sql": queries.String(),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return err
}
