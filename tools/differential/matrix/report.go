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

// outcome is a case that has been judged.
type outcome struct {
	comparison
	call      *call
	in        input
	verdict   verdict
	exception exceptions.Exception
}

func newOutcome(c *call, in input, x comparison) outcome {
	o := outcome{comparison: x, call: c, in: in, verdict: x.judge()}
	if !o.verdict.isFailure() {
		return o
	}
	return o.exceptedBy(failure{x, o.verdict, c.op, c.types, o.query()}.excuse())
}

func (o outcome) exceptedBy(e exceptions.Exception) outcome {
	if e != exceptions.None {
		o.verdict = excepted
		o.exception = e
	}
	return o
}

func (o outcome) query() string { return o.call.query(inDuckDB, []input{o.in}) }

func (r *report) add(o outcome) {
	r.verdicts[o.verdict]++
	if o.verdict == open {
		return
	}
	r.cases++
	r.exceptions[o.exception]++
	if !o.verdict.isFailure() {
		return
	}
	class := known.Class{Group: o.call.op.name + " " + string(o.verdict), Member: cmp.Or(strings.Join(o.call.types, ","), "()")}
	example := fmt.Sprintf("%s\n\tgot   %s\n\twant  %s\n\tother %s", o.query(), o.got, o.meaning, o.other)
	if previous, ok := r.failures[class]; !ok || len(example) < len(previous) {
		r.failures[class] = example
	}
}

func (r *report) String() string {
	var counts []string
	for _, v := range slices.Sorted(maps.Keys(r.verdicts)) {
		counts = append(counts, fmt.Sprintf("%d %s", r.verdicts[v], v))
	}
	return fmt.Sprintf("%d cases with a verdict: %s; %d classes of failures\n%s", r.cases, strings.Join(counts, ", "), len(r.failures), r.exceptions)
}
