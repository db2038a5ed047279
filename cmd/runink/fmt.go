package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/pipeline/lang"
)

func newFmtCmd() *cobra.Command {
	var checkOnly bool
	c := &cobra.Command{
		Use:   "fmt FILE.dsl|DIR|-…",
		Short: "Format pipeline files",
		Long: `Rewrite .dsl files in canonical format, preserving comments and meaning, and print the names of the files
that changed. Files with syntax errors are reported and left unchanged. "-" reads from standard input
and writes to standard output.`,
		Example: `  runink fmt .
  runink fmt --check flights.dsl`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 1 && args[0] == "-" {
				return formatStream(c)
			}
			changed, hasSyntaxErrors := 0, false
			err := forEachDSL(args, func(file string) error {
				reformatted, err := formatFile(c, file, checkOnly)
				if reformatted {
					changed++
					printLine(c, file)
				}
				if err == clibase.ErrDiagnosed {
					hasSyntaxErrors = true
					return nil
				}
				return err
			})
			switch {
			case err != nil:
				return err
			case hasSyntaxErrors:
				return clibase.ErrDiagnosed
			case checkOnly && changed > 0:
				return errs.E(errs.Invalid, "fmt", "%s not in canonical format", plural(changed, "file")).WithHint("run runink fmt without --check")
			}
			return nil
		},
	}
	c.Flags().BoolVar(&checkOnly, "check", false, "do not write files; exit with status 2 if any file needs formatting")
	return c
}

func formatStream(c *cobra.Command) error {
	src, err := io.ReadAll(c.InOrStdin())
	if err != nil {
		return errs.Wrap("fmt", err)
	}
	out, err := formatSource(c, "", "-", src)
	if err != nil {
		return err
	}
	_, err = c.OutOrStdout().Write(out)
	return err
}

func formatSource(c *cobra.Command, dir, name string, src []byte) ([]byte, error) {
	d := &lang.Diagnostics{}
	f := lang.Parse(name, src, d)
	if d.HasErrors() {
		clibase.PrintDiagnostics(c.ErrOrStderr(), filepath.Join(dir, name), d)
		return nil, clibase.ErrDiagnosed
	}
	return lang.Format(f), nil
}

func formatFile(c *cobra.Command, file string, checkOnly bool) (changed bool, err error) {
	info, err := os.Stat(file)
	if err != nil {
		return false, errs.Wrap("fmt", err)
	}
	src, err := os.ReadFile(file)
	if err != nil {
		return false, errs.Wrap("fmt", err)
	}
	out, err := formatSource(c, filepath.Dir(file), filepath.Base(file), src)
	if err != nil || bytes.Equal(out, src) {
		return false, err
	}
	if !checkOnly {
		if err := fsx.WriteFileAtomic(file, out, info.Mode().Perm()); err != nil {
			return false, errs.Wrap("fmt", err)
		}
	}
	return true, nil
}
