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

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/infer"
)

func newInitCmd() *cobra.Command {
	c := &cobra.Command{
		Use:   "init FILE",
		Short: "Write a pipeline that reads a data file",
		Long: `Init looks at a data file or a folder of them and writes a pipeline beside it that runs at once: it
copies the rows to out/NAME.jsonl. Its comments list the columns and show the steps that
most pipelines need. An existing pipeline is never overwritten.`,
		Example: `  runink init sales.csv
  runink run --local sales.dsl`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			const op = "init"
			file := args[0]
			if engine.IsFolder(file) {
				file = filepath.Clean(file)
			}
			t, err := look(c, file, 0)
			if err != nil {
				return err
			}
			dir, name, stem := pipelineOf(file)
			if file == "-" || stem == "" {
				return errs.E(errs.Invalid, op, "%q has no name that a pipeline could have", file).WithHint("name a file, such as sales.csv")
			}
			if strings.ContainsFunc(name, func(r rune) bool { return unicode.IsControl(r) || strings.ContainsRune("{}", r) }) {
				return errs.E(errs.Invalid, op, "a pipeline cannot name the file %q: { } have a meaning in a URI, and control characters in a pipeline", name).
					WithHint("rename the file without them")
			}
			if len(t.LeftFolders) > 0 && (strings.Contains(name, "*") || engine.IsFolder(file)) {
				if err := c.Flags().Set("hive-partitioning", "true"); err != nil {
					return errs.Wrap(op, err)
				}
				if t, err = look(c, file, 0); err != nil {
					return err
				}
			}
			path := filepath.Join(dir, aside(name, stem+".dsl"))
			f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
			if errors.Is(err, os.ErrExist) {
				return errs.E(errs.Conflict, op, "%s is there already", path).WithHint("run it with `runink run --local %s`, or remove it first", shellWord(path))
			}
			if err != nil {
				return errs.Wrap(op, err)
			}
			said, err := readingOf(c)
			if err == nil {
				t.Reading.Types, t.Reading.XML = t.SuggestedTypes(), said.XML
				_, err = f.WriteString(firstPipeline(name, stem, t))
			}
			if err = errors.Join(err, f.Close()); err != nil {
				return errs.Wrap(op, err)
			}
			fmt.Fprintf(c.OutOrStdout(), "%s is written; run it with `runink run --local %s`\n", path, shellWord(path))
			return nil
		},
	}
	addReadingFlags(c)
	return c
}

// pipelineOf returns the folder and the name, without .dsl, of the pipeline for a file, and what the file is called there.
// That of several files, such as data/*/*.csv, stands in the folder that has them all.
func pipelineOf(file string) (dir, name, stem string) {
	dir, name = filepath.Split(file)
	dir = filepath.Clean(dir)
	stem, _, _ = strings.Cut(name, ".")
	if _, err := os.Lstat(file); err == nil || !strings.ContainsAny(file, "*?[") {
		return dir, name, stem
	}
	for strings.ContainsAny(dir, "*?[") {
		name, dir = filepath.Join(filepath.Base(dir), name), filepath.Dir(dir)
	}
	if stem = strings.Trim(notInNames.ReplaceAllString(stem, "_"), "_"); stem == "" {
		stem = "all"
	}
	return dir, name, stem
}

// aside returns the path for a new file beside a source: with an underscore before it if the source would read it.
func aside(source, path string) string {
	if plan.HasWildcard(source) && engine.Takes(source, path) {
		return "_" + path
	}
	return path
}

// shellWord is a file's name as it is typed in a shell, behind a command and its flags.
func shellWord(s string) string {
	if strings.HasPrefix(s, "-") {
		s = "./" + s
	}
	plain := func(r rune) bool {
		return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_./+,:@%", r)
	}
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool { return !plain(r) }) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

var notInNames = regexp.MustCompile(`[^A-Za-z0-9_]+`)

// firstPipeline is the text of a pipeline that copies a file.
func firstPipeline(file, stem string, t *infer.Table) string {
	name := strings.Trim(notInNames.ReplaceAllString(stem, "_"), "_")
	if name == "" || name[0] <= '9' {
		name = "rows"
	}
	var columns []string
	for _, f := range t.Fields {
		columns = append(columns, fmt.Sprintf("#   %s: %s", cell(f.Name), cmp.Or(t.Reading.Types[f.Name], f.Type)))
	}
	out := filepath.Dir(aside(file, "out/rejected.jsonl"))
	if file == out {
		out = "_out"
	}
	words := ""
	if infer.FormatOf(file) == "" || t.Reading.Form != "" && infer.FormatOf(file) != t.Format {
		words = ", format=" + t.Format
	}
	words += sourceWords(&t.Reading)
	return fmt.Sprintf(`# Run it with: runink run --local %s
#
# Columns of %s:
%s
#
# Steps stand between source and sink, for example:
#   @step("aggregate", key=["COLUMN"], rows="count()")
#   When rows are counted
#
# A sink can write a folder for each value, which pandas, Spark and DuckDB read as one table:
#   @sink("file://out/table/COLUMN={COLUMN}/part.parquet", hive_partitioning=true)
@nulls(sql)
Feature: %s

  Scenario: Copy the rows

    @source("file://%s", name="%s"%s)
    Given the rows of %s

    @sink("file://%s/%s.jsonl", name="copy")
    Then they are stored

    @dlq("file://%s/rejected.jsonl")
`, shellWord(aside(file, stem+".dsl")), file, strings.Join(columns, "\n"), cell(stem), strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(file), name, words, file, out, name, out)
}
