package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/compile/gotypes"
	"github.com/runink/runink/pipeline/lang"
)

func newCheckCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "check FILE.dsl…",
		Short: "Validate a pipeline and report all errors",
		Long: `Compile a pipeline and report all errors in one pass: syntax, names, types, contracts, Go steps, and
rows that have no destination. The command does not run the pipeline or write any files.

If a file has more than 100 errors, only the first 100 are shown, along with the total count ("total"
in JSON output). The exit status is 2 if there are errors.`,
		Example: `  runink check flights.dsl
  runink check -o json flights.dsl | jq '.diagnostics[].message'`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return check(c, args)
		},
	}
	addOutputFlag(c)
	addPlanVersionFlag(c)
	return c
}

// check compiles each file. It prints diagnostics to stderr, or writes all of them to stdout as JSON or YAML.
func check(c *cobra.Command, files []string) error {
	format, err := c.Flags().GetString("output")
	if err != nil {
		return err
	}
	type finding struct {
		Path string `json:"path"` // path of the .dsl file, as given
		lang.Diagnostic
	}
	all, total := []finding{}, 0
	hasErrors := false
	ctx := compile.WithStdin(withAnyTables(withPlanLimit(c, nil), c), (&clibase.BufferedStdin{In: c.InOrStdin()}).Open)
	for _, file := range files {
		r, err := compile.CompileForCluster(ctx, file)
		if err != nil {
			return err
		}
		gotypes.WarnOfReplacedSDK(r.Dir, r.Diags)
		localOnlyNote := ""
		if r.LocalOnly() {
			localOnlyNote = "; local runs only, because a cluster has no standard input or output"
		} else {
			r.ForCluster()
		}
		hasErrors = hasErrors || r.Diags.HasErrors()
		shown, n := r.Diags.First(lang.MaxShown)
		total += n
		for _, d := range shown {
			all = append(all, finding{file, d})
		}
		if format == "table" {
			clibase.PrintDiagnostics(c.ErrOrStderr(), file, r.Diags)
			if !r.Diags.HasErrors() {
				for _, p := range r.Plans {
					fmt.Fprintf(c.OutOrStdout(), "%s: %s, %s, %s%s\n", file, plural(len(p.Blocks), "block"), plural(len(p.Slices), "slice"), plural(len(p.Regions), "region"), localOnlyNote)
				}
			}
		}
	}
	if format != "table" {
		if err := writeJSON(c, format, map[string]any{"diagnostics": all, "total": total}); err != nil {
			return err
		}
	}
	if hasErrors {
		return clibase.ErrDiagnosed
	}
	return nil
}

// compileFile compiles one file for a local run and prints its diagnostics.
func compileFile(ctx context.Context, stderr io.Writer, file string) (*compile.Result, error) {
	r, err := compile.Compile(ctx, file)
	return clibase.ReportDiagnostics(r, err, stderr, file)
}

// compileForCluster is like compileFile but also enforces the limits that apply to bundles.
func compileForCluster(ctx context.Context, stderr io.Writer, file string) (*compile.Result, error) {
	r, err := compile.CompileForCluster(ctx, file)
	if err == nil {
		r.ForCluster()
	}
	return clibase.ReportDiagnostics(r, err, stderr, file)
}

// forEachDSL calls f for each .dsl file in args. A directory expands to the .dsl files in it.
func forEachDSL(args []string, f func(file string) error) error {
	for _, a := range args {
		info, err := os.Stat(a)
		if err != nil {
			return errs.E(errs.NotFound, "", "%w", err).WithHint("specify a .dsl file or a directory")
		}
		files := []string{a}
		if info.IsDir() {
			if files, err = filepath.Glob(filepath.Join(a, "*.dsl")); err != nil {
				return err
			}
			if len(files) == 0 {
				return errs.E(errs.NotFound, "", "no .dsl files in %s", a)
			}
		}
		for _, file := range files {
			if err := f(file); err != nil {
				return err
			}
		}
	}
	return nil
}
