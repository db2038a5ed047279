package matrix

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/exceptions"
	"github.com/runink/runink/tools/differential/known"
)

// report counts cases, and keeps the shortest example of each class of failures.
type report struct {
	cases      uint64 // without the open ones
	verdicts   map[verdict]int
	exceptions exceptions.Tally
	failures   known.Failures
	answered   map[*operation]bool // a database has answered a case
}

func newReport() report {
	return report{verdicts: map[verdict]int{}, failures: known.Failures{}, answered: map[*operation]bool{}}
}

func (r *report) add(c *call, in input, x comparison) verdict {
	v := x.judge()
	exception := exceptions.None
	if v.isFailure() {
		exception = failure{x, v, c.op, c.types, c.query(inDuckDB, []input{in})}.excuse()
	}
	if exception != exceptions.None {
		v = excepted
	}
	r.verdicts[v]++
	if v == open {
		return v
	}
	r.cases++
	r.exceptions[exception]++
	if !v.isFailure() {
		return v
	}
	class := known.Class{Group: c.op.name + " " + string(v), Member: cmp.Or(strings.Join(c.types, ","), "()")}
	example := fmt.Sprintf("%s\n\tgot   %s\n\twant  %s\n\tother %s", c.query(inDuckDB, []input{in}), x.got, x.meaning, x.other)
	if previous, ok := r.failures[class]; !ok || len(example) < len(previous) {
		r.failures[class] = example
	}
	return v
}

func (r *report) String() string {
	var counts []string
	for _, v := range slices.Sorted(maps.Keys(r.verdicts)) {
		counts = append(counts, fmt.Sprintf("%d %s", r.verdicts[v], v))
	}
	return fmt.Sprintf("%d cases with a verdict: %s; %d classes of failures\n%s", r.cases, strings.Join(counts, ", "), len(r.failures), r.exceptions)
}
