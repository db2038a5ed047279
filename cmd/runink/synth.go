package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/synth"
)

// synthFlags holds the flags of `runink synth`.
type synthFlags struct {
	rows                     int
	seed                     uint64
	breaks                   []string
	format, source, scenario string
}

func newSynthCmd() *cobra.Command {
	var f synthFlags
	c := &cobra.Command{
		Use:   "synth FILE.dsl|CONTRACT",
		Short: "Generate synthetic rows that satisfy or violate a contract",
		Long: `Write synthetic rows to standard output: first rows that satisfy all of a contract's rules, then one row for
each --break, which a source would reject for violating that rule. The same contract and --seed always
produce the same rows.

Given a FILE.dsl, generate rows for its source, in the format that the source reads. A CONTRACT is a Go
struct (FILE.go[#TYPE]) or an Open Data Contract Standard file (FILE.yaml[#SCHEMA]).

The rules are required, min, max, pattern, enum, missing (for a non-nullable column) and type (text that
does not parse as the column's type). --break all violates every rule of every column.`,
		Example: `  runink synth flights.dsl --source flights --rows 100
  runink synth contracts/flight.go#Flight --format csv --break delay:min
  runink synth contracts/airport.go --rows 3 --break all`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return f.run(c, args[0]) },
	}
	fl := c.Flags()
	fl.IntVar(&f.rows, "rows", 10, "number of valid rows")
	fl.Uint64Var(&f.seed, "seed", 1, "random seed")
	fl.StringArrayVar(&f.breaks, "break", nil, "`COLUMN:RULE` to violate in one extra row, or all (repeatable)")
	fl.StringVar(&f.format, "format", "", "output format, such as csv, jsonl or parquet (default: the source's format, or jsonl)")
	fl.StringVar(&f.source, "source", "", "source name, if the pipeline has more than one")
	fl.StringVar(&f.scenario, "scenario", "", "scenario name, if the file has more than one")
	return c
}

func (f *synthFlags) run(c *cobra.Command, arg string) error {
	if f.rows < 0 {
		return badUsage(c, "--rows must not be negative")
	}
	fields, source, err := f.contract(c, arg)
	if err != nil {
		return err
	}
	readOptions := source.FileOptions()
	sourceFormat := cmp.Or(readOptions.SourceFormat, source.Format, "jsonl")
	def := formats.Find(cmp.Or(f.format, sourceFormat))
	if def == nil {
		return badUsage(c, "unknown --format %q; supported formats: %s", f.format, strings.Join(formats.Names(), ", "))
	}
	if def.Name != sourceFormat {
		readOptions = plan.ReadOptions{}
	}
	generator, err := synth.New(fields, def, readOptions, f.seed)
	if err != nil {
		return err
	}
	if def.Columns != nil && clibase.IsTerminal(c.OutOrStdout()) {
		return badUsage(c, "%s is a binary format: redirect the output to a file with >, or use --format jsonl", def.Name)
	}
	// Generate the invalid rows first, so that nothing is written if a --break is invalid.
	invalidRows, err := f.invalidRows(c, generator)
	if err != nil {
		return err
	}
	return generator.Write(c.OutOrStdout(), func(yield func(synth.Row, error) bool) {
		for range f.rows {
			if !yield(generator.ValidRow()) || c.Context().Err() != nil && !yield(nil, c.Context().Err()) {
				return
			}
		}
		for _, row := range invalidRows {
			if !yield(row, nil) {
				return
			}
		}
	})
}

// invalidRows generates the rows for --break and prints which row violates which rule. With --break all, a rule that
// cannot be violated produces a note instead of an error.
func (f *synthFlags) invalidRows(c *cobra.Command, generator *synth.Generator) (rows []synth.Row, err error) {
	var notes strings.Builder
	for _, arg := range f.breaks {
		breaks := generator.Breaks()
		if column, rule, ok := strings.CutLast(arg, ":"); ok {
			breaks = []synth.Break{{Column: column, Rule: rule}}
		} else if arg != "all" {
			return nil, badUsage(c, "--break %q is not COLUMN:RULE or all", arg)
		}
		for _, b := range breaks {
			row, err := generator.InvalidRow(b, f.rows+len(rows))
			switch {
			case arg == "all" && errs.KindOf(err) == errs.NotFound:
				fmt.Fprintf(&notes, "no value was found that breaks %s\n", b)
			case err != nil:
				return nil, err
			default:
				rows = append(rows, row)
				fmt.Fprintf(&notes, "row %d breaks %s\n", f.rows+len(rows), b)
			}
		}
	}
	fmt.Fprint(c.ErrOrStderr(), notes.String())
	return rows, nil
}

// contract returns the columns of the contract or pipeline in arg, and their source block. The block is empty for a
// standalone contract.
func (f *synthFlags) contract(c *cobra.Command, arg string) ([]plan.Field, *plan.Block, error) {
	if !strings.EqualFold(filepath.Ext(arg), ".dsl") {
		if f.source != "" || f.scenario != "" {
			return nil, nil, badUsage(c, "--source and --scenario require a FILE.dsl")
		}
		fields, err := contractFile(c, arg, "a FILE.dsl, a FILE.go or a FILE.yaml")
		return fields, &plan.Block{}, err
	}
	r, err := compileFile(c.Context(), c.ErrOrStderr(), arg)
	if err != nil {
		return nil, nil, err
	}
	p, err := pickScenario(r, arg, f.scenario)
	if err != nil {
		return nil, nil, err
	}
	names := sourceNames(p)
	if f.source == "" && len(names) > 1 || f.source != "" && !slices.Contains(names, f.source) {
		return nil, nil, badUsage(c, "--source must be one of: %s", strings.Join(names, ", "))
	}
	source := p.Find(cmp.Or(f.source, names[0]))
	return p.Schemas[source.Out].Fields, source, nil
}
