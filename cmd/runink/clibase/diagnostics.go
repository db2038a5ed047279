package clibase

import (
	"fmt"
	"io"
	"path/filepath"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
)

// ErrDiagnosed is returned by a command that has already printed its diagnostics.
var ErrDiagnosed = errs.E(errs.Invalid, "", "%s", "")

// ReportDiagnostics prints the diagnostics of a compilation, and returns ErrDiagnosed if they include errors.
func ReportDiagnostics(r *compile.Result, err error, stderr io.Writer, file string) (*compile.Result, error) {
	if err != nil {
		return nil, err
	}
	PrintDiagnostics(stderr, file, r.Diags)
	if r.Diags.HasErrors() {
		return nil, ErrDiagnosed
	}
	return r, nil
}

// PrintDiagnostics prints diagnostics with paths that an editor can open from the working directory.
func PrintDiagnostics(w io.Writer, file string, d *lang.Diagnostics) {
	dir := filepath.Dir(file)
	if dir == "." {
		dir = ""
	}
	io.WriteString(w, d.RenderIn(dir)) // a failed write to stderr cannot be reported
}

// FormatPosition returns p as FILE:LINE:COLUMN.
func FormatPosition(p plan.Pos) string { return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Col) }

// Plural returns a count with its noun, such as "2 blocks".
func Plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
