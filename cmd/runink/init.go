package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/infer"
)

func newInitCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "init FILE",
		Short: "Generate a starter pipeline for a data file",
		Long: `Inspect a data file, or a directory of data files, and write a ready-to-run pipeline next to it. The
pipeline copies the rows to out/NAME.jsonl. Its comments list the columns and show common steps. An
existing pipeline is never overwritten.`,
		Example: `  runink init sales.csv
  runink run --local sales.dsl`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			const op = "init"
			file := args[0]
			if files.IsDir(file) {
				file = filepath.Clean(file)
			}
			t, err := inspectFile(c, file, 0)
			if err != nil {
				return err
			}
			dir, name, stem := pipelineLocation(file)
			if file == "-" || stem == "" {
				return errs.E(errs.Invalid, op, "cannot derive a pipeline name from %q", file).WithHint("specify a file, such as sales.csv")
			}
			if strings.ContainsFunc(name, func(r rune) bool { return unicode.IsControl(r) || strings.ContainsRune("{}", r) }) {
				return errs.E(errs.Invalid, op, "a pipeline cannot reference the file %q: braces and control characters are not allowed in its name", name).
					WithHint("rename the file to remove these characters")
			}
			path := filepath.Join(dir, avoidSourceMatch(name, stem+".dsl"))
			f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
			if errors.Is(err, os.ErrExist) {
				return errs.E(errs.Conflict, op, "%s already exists", path).WithHint("run it with `runink run --local %s`, or remove it first", shellQuotePath(path))
			}
			if err != nil {
				return errs.Wrap(op, err)
			}
			reading, err := readOptionsFromFlags(c)
			if err == nil {
				t.ReadOptions.Types, t.ReadOptions.XML, t.ReadOptions.Partitions = t.SuggestedTypes(), reading.XML, reading.Partitions
				_, err = f.WriteString(starterPipeline(name, stem, t))
			}
			if err = errors.Join(err, f.Close()); err != nil {
				return errs.Wrap(op, err)
			}
			printf(c, "wrote %s; run it with `runink run --local %s`\n", path, shellQuotePath(path))
			return nil
		},
	}
	addReadingFlags(c)
	return c
}

// pipelineLocation returns where the pipeline for a data file goes: its directory, the data file's path relative to
// that directory, and the pipeline's name without .dsl. For a pattern such as data/*/*.csv, the directory is the
// common parent of all matches.
func pipelineLocation(file string) (dir, name, stem string) {
	dir, name = filepath.Split(file)
	dir = filepath.Clean(dir)
	stem, _, _ = strings.Cut(name, ".")
	if _, err := os.Lstat(file); err == nil || !strings.ContainsAny(file, "*?[") {
		return dir, name, stem
	}
	for strings.ContainsAny(dir, "*?[") {
		name, dir = filepath.Join(filepath.Base(dir), name), filepath.Dir(dir)
	}
	if stem = strings.Trim(invalidNameChars.ReplaceAllString(stem, "_"), "_"); stem == "" {
		stem = "all"
	}
	return dir, name, stem
}

// avoidSourceMatch returns the path for a new file next to a source. If the source is a wildcard pattern that
// matches path, the pipeline would read the new file as input. To prevent that, the path is prefixed with an
// underscore.
func avoidSourceMatch(source, path string) string {
	if plan.HasWildcard(source) && files.PathMatches(source, path) {
		return "_" + path
	}
	return path
}

// shellQuotePath quotes a file name for use as a positional argument in a shell command.
func shellQuotePath(s string) string {
	if strings.HasPrefix(s, "-") {
		s = "./" + s
	}
	return shellQuote(s)
}

// shellQuote quotes a word of a shell command.
func shellQuote(s string) string {
	plain := func(r rune) bool {
		return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_./+,:@%", r)
	}
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool { return !plain(r) }) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

var invalidNameChars = regexp.MustCompile(`[^A-Za-z0-9_]+`)

// starterPipeline returns the source of a pipeline that copies a file.
func starterPipeline(file, stem string, t *infer.Table) string {
	name := strings.Trim(invalidNameChars.ReplaceAllString(stem, "_"), "_")
	if name == "" || name[0] <= '9' {
		name = "rows"
	}
	var columns []string
	for _, f := range t.Fields {
		columns = append(columns, fmt.Sprintf("#   %s: %s", clibase.TableCell(f.Name), cmp.Or(t.ReadOptions.Types[f.Name], f.Type)))
	}
	out := filepath.Dir(avoidSourceMatch(file, "out/rejected.jsonl"))
	if file == out {
		out = "_out"
	}
	options := ""
	if infer.FormatOf(file) == "" || t.ReadOptions.SourceFormat != "" && infer.FormatOf(file) != t.Format {
		options = ", format=" + t.Format
	}
	options += sourceOptions(&t.ReadOptions)
	return fmt.Sprintf(`# Run it with: runink run --local %s
#
# Columns of %s:
%s
#
# Add steps between the source and the sink, for example:
#   @step("aggregate", key=["COLUMN"], rows="count()")
#   When rows are counted
#
# A sink can write one directory per value, which pandas, Spark and DuckDB read as one table:
#   @sink("file://out/table/COLUMN={COLUMN}/part.parquet", hive_partitioning=true)
Feature: %s

  Scenario: Copy the rows

    @source("file://%s", name="%s"%s)
    Given the rows of %s

    @sink("file://%s/%s.jsonl", name="copy")
    Then they are stored

    @dlq("file://%s/rejected.jsonl")
`, shellQuotePath(avoidSourceMatch(file, stem+".dsl")), file, strings.Join(columns, "\n"), clibase.TableCell(stem), strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(file), name, options, file, out, name, out)
}
