package main

import (
	"io"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
)

// Short names for the parts of package clibase that are used throughout this package.

const (
	exitFailed      = clibase.ExitFailed
	exitInterrupted = clibase.ExitInterrupted
)

func row(w io.Writer, cells ...any) { clibase.Row(w, cells...) }

func plural(n int, noun string) string { return clibase.Plural(n, noun) }

func badUsage(c command, format string, args ...any) *errs.Error {
	return clibase.BadUsage(c, format, args...)
}
