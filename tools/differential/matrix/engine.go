package matrix

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/values"
)

// engine evaluates cases in one query. If the query fails, the error is a *queryError.
type engine func(ctx context.Context, c *call, cases []input) ([]column, error)

// column holds results. All engines spell the type and the values as DuckDB does.
type column struct {
	typ    string
	values []*string
}

// status says how far a query got.
type status string

const (
	answered status = "answered"
	absent   status = "absent"   // the database lacks a type, so there is no query
	refused  status = "refused"  // before it ran
	rejected status = "rejected" // because of a value
	crashed  status = "crashed"
)

type queryError struct {
	status  status
	message string
}

func (e *queryError) Error() string { return e.message }

// answer is an engine's result for one case.
type answer struct {
	column
	status  status
	message string
}

func (a answer) isNull() bool { return len(a.values) == 1 && a.values[0] == nil }

func (a answer) String() string {
	if a.status != answered {
		firstLine, _, _ := strings.Cut(a.message, "\n")
		return fmt.Sprintf("%s: %.200s", a.status, firstLine)
	}
	var texts []string
	for _, v := range a.values {
		texts = append(texts, values.Describe(v))
	}
	return fmt.Sprintf("%s %.200s", a.typ, strings.Join(texts, ", "))
}

// answers returns an answer for each case. If their common query fails, it runs them in smaller groups.
func (e engine) answers(ctx context.Context, c *call, cases []input) ([]answer, error) {
	columns, err := e(ctx, c, cases)
	if err == nil {
		return split(columns, len(cases)), nil
	}
	failure, ok := errors.AsType[*queryError](err)
	if !ok {
		return nil, err
	}
	if len(cases) == 1 || failure.status == absent || failure.status == refused && c.readsTable() {
		return slices.Repeat([]answer{{status: failure.status, message: failure.message}}, len(cases)), nil
	}
	var all []answer
	for group := range slices.Chunk(cases, 1+len(cases)/8) {
		some, err := e.answers(ctx, c, group)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// split divides the cells evenly among n cases. If rows are missing, some answers are too short, and therefore wrong.
func split(columns []column, n int) []answer {
	all := slices.Repeat([]answer{{status: answered}}, n)
	for i, c := range columns {
		for k, v := range c.values {
			a := &all[(i*len(c.values)+k)*n/(len(columns)*len(c.values))]
			a.typ = c.typ
			a.values = append(a.values, v)
		}
	}
	return all
}
