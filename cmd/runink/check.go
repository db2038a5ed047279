package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/project"
)

func newCheckCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "check FILE.dsl|DIR…",
		Short: "Validate a pipeline or a project, and report all errors",
		Long: `Compile a pipeline and report all errors in one pass: syntax, names, types, contracts, Go steps, and
rows that have no destination. The command does not run the pipeline or write any files.

DIR is a project: a directory with runink.yaml, or one below it. In a project, a pipeline is compiled against
the pipelines that write its tables, so the tables need not exist.

If a file has more than 100 errors, only the first 100 are shown, along with the total count ("total"
in JSON output). The exit status is 2 if there are errors.`,
		Example: `  runink check flights.dsl
  runink check -o json flights.dsl | jq '.diagnostics[].message'`,
		Args: cobra.MinimumNArgs(1),
		RunE: check,
	}
	addOutputFlag(c)
	addTargetFlag(c)
	return c
}

// check compiles each file or project. It prints diagnostics to stderr, or writes all of them to stdout as JSON or YAML.
func check(c *cobra.Command, paths []string) error {
	format := outputForm(c)
	type finding struct {
		Path string `json:"path"` // the .dsl file as given, or the project's runink.yaml; positions start at its directory
		lang.Diagnostic
	}
	all, total := []finding{}, 0
	hasErrors := false
	c.SetContext(compile.WithStdin(c.Context(), (&clibase.BufferedStdin{In: c.InOrStdin()}).Open))
	for _, path := range paths {
		checkPath := checkFile
		if belongsToProject(path) {
			checkPath = checkProject
		}
		r, err := checkPath(c, path)
		if err != nil {
			return err
		}
		hasErrors = hasErrors || r.diags.HasErrors()
		shown, n := r.diags.First(lang.MaxShown)
		total += n
		for _, d := range shown {
			all = append(all, finding{r.path, d})
		}
		if format != "table" {
			continue
		}
		r.report()
		if !r.diags.HasErrors() {
			printLine(c, strings.Join(r.summaries, "\n"))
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

// checked is the result of checking one argument.
type checked struct {
	path      string
	diags     *lang.Diagnostics
	report    func()   // prints diags
	summaries []string // valid only if there are no errors
}

func checkFile(c *cobra.Command, file string) (checked, error) {
	if err := useTarget(c, file, anyTarget); err != nil {
		return checked{}, err
	}
	r, err := compile.CompileForCluster(withAnyTables(c.Context(), c), file)
	if err != nil {
		return checked{}, err
	}
	localOnlyNote := ""
	if r.LocalOnly() {
		localOnlyNote = "; local runs only, because a cluster has no standard input or output"
	} else {
		r.ForCluster()
	}
	result := checked{path: file, diags: r.Diags, report: func() { clibase.PrintDiagnostics(c.ErrOrStderr(), file, r.Diags) }}
	for _, p := range r.Plans {
		result.summaries = append(result.summaries, fmt.Sprintf("%s: %s, %s, %s%s", file, plural(len(p.Blocks), "block"), plural(len(p.Slices), "slice"), plural(len(p.Regions), "region"), localOnlyNote))
	}
	return result, nil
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
			if files, err = dslFilesIn(a); err != nil {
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

// dslFilesIn includes subdirectories only in a project.
func dslFilesIn(dir string) ([]string, error) {
	if !belongsToProject(dir) {
		return filepath.Glob(filepath.Join(dir, "*.dsl"))
	}
	files, err := project.Files(dir)
	for i := range files {
		files[i] = filepath.Join(dir, files[i])
	}
	return files, err
}
