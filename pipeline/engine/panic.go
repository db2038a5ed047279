package engine

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// stepPanic is a panic of a step: where in its author's code it happened, and on which row.
// It names the row by its place and quotes nothing of it.
type stepPanic struct {
	text  string          // what it said
	byGo  bool            // the Go runtime did
	stack []runtime.Frame // innermost first

	offset int64  // of the row's record, -1 where it is not known
	source string // block that the row was read by

	// Set by whoever knows them, at the latest when the trunk has ended.
	block  *block
	row    int64    // number among the rows that the step read, from 1; 0: not known
	record int64    // number among the records of the source, from 1; 0: not known
	file   string   // what the source is called
	lines  []string // places in the author's module, innermost first
	quiet  bool     // the panic's own words stay out: they may hold the row
}

// newPanic is called by the function that recovered v.
func newPanic(v any) *stepPanic {
	p := &stepPanic{text: fmt.Sprint(v), offset: -1}
	_, p.byGo = v.(runtime.Error)
	pcs := make([]uintptr, 256)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs)])
	for more := true; more; {
		var f runtime.Frame
		if f, more = frames.Next(); f.Function != "" {
			p.stack = append(p.stack, f)
		}
	}
	return p
}

// Error says where the panic was and on which row.
func (p *stepPanic) Error() string {
	var b strings.Builder
	b.WriteString("panic")
	if len(p.lines) > 0 {
		b.WriteString(" at " + p.lines[0])
	}
	if len(p.lines) > 1 {
		b.WriteString(" (called from " + strings.Join(p.lines[1:], ", ") + ")")
	}
	switch {
	case p.record > 0:
		fmt.Fprintf(&b, " on record %d of %s", p.record, p.file)
	case p.row > 0 && p.offset >= 0:
		fmt.Fprintf(&b, " on row %d of its input, which is at offset %d of %s", p.row, p.offset, p.file)
	case p.row > 0:
		fmt.Fprintf(&b, " on row %d of its input", p.row)
	}
	if words := p.words(); words != "" {
		b.WriteString(": " + words)
	}
	return b.String()
}

var number = regexp.MustCompile(`\b\d+\b`)

// words is what the panic said. Of a quiet one only the runtime's own errors are repeated, and
// without their numbers: an index may be a value of the row.
func (p *stepPanic) words() string {
	switch {
	case !p.quiet:
		return p.text
	case p.byGo:
		return number.ReplaceAllString(p.text, "N")
	}
	return ""
}

// maxLines bounds how many places of a stack are told.
const maxLines = 4

// locate finds the places in the code of a block's step, and returns what to do there.
func (p *stepPanic) locate(b *plan.Block) (hint string) {
	if b == nil || b.Step == nil || b.Step.Func == "" {
		for _, f := range p.stack {
			if len(p.lines) < maxLines && !strings.HasPrefix(f.Function, "runtime.") {
				p.lines = append(p.lines, fmt.Sprintf("%s:%d", f.Function, f.Line))
			}
		}
		return "this is a defect of Runink: report it with these places"
	}
	module := moduleOf(b.Step.GoPkg)
	for _, f := range p.stack {
		if in := packageOf(f.Function); len(p.lines) < maxLines && (in == module || strings.HasPrefix(in, module+"/")) {
			rel := strings.TrimPrefix(strings.TrimPrefix(in, module), "/")
			p.lines = append(p.lines, fmt.Sprintf("%s:%d", path.Join(rel, filepath.Base(f.File)), f.Line))
		}
	}
	return "mend the code there, or return an error to reject the row"
}

// moduleOf returns the path of the module that a package belongs to.
func moduleOf(pkg string) string {
	best := pkg
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range append(info.Deps, &info.Main) {
			if pkg == m.Path || strings.HasPrefix(pkg, m.Path+"/") {
				best = m.Path
			}
		}
	}
	return best
}

// packageOf returns the import path in a function's name, in which a dot of the last element
// is written %2e.
func packageOf(function string) string {
	slash := strings.LastIndexByte(function, '/') + 1
	name, _, _ := strings.Cut(function[slash:], ".")
	return function[:slash] + strings.ReplaceAll(name, "%2e", ".")
}

// caught makes an error of a panic in a user's code. It is to be deferred.
func (in *inst) caught(err *error) {
	at := in.tracked
	if at == nil {
		return
	}
	in.Track(nil)
	p := newPanic(recover())
	p.offset, p.source, p.row = at.Batch.Origin(at.Row).Offset, at.Batch.From.Source, at.Number+int64(at.Row)
	if at.Number == 0 {
		p.block, p.row = in.b, in.w.delta(in.b).in-int64(at.Batch.Len-at.Row)+1
	}
	*err = p
}

// stepError is the error of a run that a panic ended.
func (w *worker) stepError(p *stepPanic) error {
	var of *plan.Block
	if w.cur != nil {
		of = w.cur.Block.Block
	}
	hint := p.locate(of)
	if p.file = "source " + p.source; w.r.job.Files[p.source] != "" {
		p.file = w.r.job.Files[p.source]
	}
	if p.quiet = w.r.job.Quiet; p.quiet && w.r.job.Env != nil {
		w.r.job.Env.Ctx.Log().Error("a step panicked", "panic", p.text, "at", p.lines)
		hint += "; what the panic said is in the run's log"
	}
	return &errs.Error{Kind: errs.Internal, Hint: hint, Err: p} // p is not all known yet
}

// settle gives the rows of a panic their numbers in the whole run. err is that of the first
// chunk that failed, so what was counted is all that came before it.
func (r *Run) settle(err error) {
	p, ok := errors.AsType[*stepPanic](err)
	if !ok || p.block == nil {
		return
	}
	p.row += r.counts.of(p.block).In
	if p.record > 0 {
		for _, b := range r.g.blocks {
			if b.Name == p.source {
				p.record += r.counts.of(b).In
			}
		}
	}
}
