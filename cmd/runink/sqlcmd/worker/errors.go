package worker

import (
	"errors"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/sdk"
)

const queryFile = "query"

// CompileCode returns the SQLSTATE for a message of the parser or the binder, which have no codes of their own.
func CompileCode(message string) string {
	for _, known := range [][2]string{
		{"syntax error", "42601"},
		{"unterminated ", "42601"},
		{"unknown table", "42P01"},
		{"relation ", "42P01"},
		{"unknown column", "42703"},
		{"function ", "42883"},
		{"there is no parameter", "42P02"},
	} {
		if strings.HasPrefix(message, known[0]) {
			return known[1]
		}
	}
	if strings.HasSuffix(message, "is not supported") {
		return "0A000"
	}
	return "42000"
}

func compileError(diags *lang.Diagnostics, text string) *Error {
	for _, d := range diags.Sorted() {
		if d.Severity == lang.Warning {
			continue
		}
		e := &Error{Code: CompileCode(d.Message), Message: d.Message, Hint: d.Hint}
		if d.Pos.File == queryFile {
			lines := strings.SplitAfter(text, "\n")
			e.Position = len(strings.Join(lines[:min(d.Pos.Line-1, len(lines))], "")) + d.Pos.Col
		}
		return e
	}
	return &Error{Code: "XX000", Message: diags.Render()}
}

// RunError returns the error for a query that has failed while it ran, here or on the cluster.
func RunError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	const hint = "exclude such rows with WHERE, CASE or TRY_CAST"
	// The rest of a rejection speaks of the generated pipeline.
	_, reason, isRejection := strings.Cut(err.Error(), "reject row: ")
	switch {
	case isRejection && strings.Contains(reason, "division by zero"):
		return &Error{Code: "22012", Message: "division by zero"}
	case isRejection && reason == sdk.KindStep: // A run's reason is public, so it omits the details if they may quote personal data.
		return &Error{Code: "22000", Message: "an expression has failed on a value, which the cluster does not show", Hint: hint + "; a query that fits the endpoint's cache shows the value"}
	case isRejection:
		return &Error{Code: "22000", Message: strings.TrimPrefix(reason, sdk.KindStep+": "), Hint: hint}
	case errors.Is(err, errs.Exhausted):
		return &Error{Code: "53000", Message: err.Error()}
	}
	return &Error{Code: "XX000", Message: err.Error()}
}
