package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/synth"
)

// synthFlags are the flags of `runink synth`.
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
		Short: "Make up rows that keep or break a contract",
		Long: `Synth writes made-up rows to standard output: first rows that keep all rules of a contract, then one row
for each --break, which a source rejects for that rule. The same contract and --seed give the same rows.

With a FILE.dsl the rows are for its source, in the format that the source reads. A CONTRACT is a Go
struct (FILE.go[#TYPE]) or a file of the Open Data Contract Standard (FILE.yaml[#SCHEMA]).

The rules are required, min, max, pattern and enum; missing, for a column that cannot be null; and
type, for a text that is no value of the column's type. --break all breaks each rule of each column.`,
		Example: `  runink synth flights.dsl --source flights --rows 100
  runink synth contracts/flight.go#Flight --format csv --break delay:min
  runink synth contracts/airport.go --rows 3 --break all`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return f.run(c, args[0]) },
	}
	fl := c.Flags()
	fl.IntVar(&f.rows, "rows", 10, "how many rows keep the contract")
	fl.Uint64Var(&f.seed, "seed", 1, "another number gives other rows")
	fl.StringArrayVar(&f.breaks, "break", nil, "`COLUMN:RULE` that one more row breaks, or all; may be repeated")
	fl.StringVar(&f.format, "format", "", "format of the rows, such as csv, jsonl or parquet (default: the source's, or jsonl)")
	fl.StringVar(&f.source, "source", "", "name of the source, if the pipeline has several")
	fl.StringVar(&f.scenario, "scenario", "", "name of the scenario, if the file has several")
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
	how := source.How()
	own := cmp.Or(how.Form, source.Format, "jsonl")
	def := formats.Find(cmp.Or(f.format, own))
	if def == nil {
		return badUsage(c, "--format %q is no format; the formats are %s", f.format, strings.Join(formats.Names(), ", "))
	}
	if def.Name != own {
		how = plan.Reading{}
	}
	maker, err := synth.New(fields, def, how, f.seed)
	if err != nil {
		return err
	}
	if def.Columns != nil && isTerminal(c.OutOrStdout()) {
		return badUsage(c, "a file of format %s is no text: send it to a file with >, or add --format jsonl", def.Name)
	}
	// The bad rows are made first, so that a wrong --break writes nothing.
	bad, err := f.badRows(c, maker)
	if err != nil {
		return err
	}
	return maker.Write(c.OutOrStdout(), func(yield func(synth.Row, error) bool) {
		for range f.rows {
			if !yield(maker.Good()) || c.Context().Err() != nil && !yield(nil, c.Context().Err()) {
				return
			}
		}
		for _, row := range bad {
			if !yield(row, nil) {
				return
			}
		}
	})
}

// badRows makes the rows of --break, and tells which breaks what. With all, a rule that no row can break is only a note.
func (f *synthFlags) badRows(c *cobra.Command, maker *synth.Maker) (rows []synth.Row, err error) {
	var notes strings.Builder
	for _, arg := range f.breaks {
		breaks := maker.Breaks()
		if at := strings.LastIndexByte(arg, ':'); at >= 0 {
			breaks = []synth.Break{{Column: arg[:at], Rule: arg[at+1:]}}
		} else if arg != "all" {
			return nil, badUsage(c, "--break %q is not COLUMN:RULE or all", arg)
		}
		for _, b := range breaks {
			row, err := maker.Bad(b, f.rows+len(rows))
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

// contract returns the columns that the argument names, and their source, which is empty for a contract by itself.
func (f *synthFlags) contract(c *cobra.Command, arg string) ([]plan.Field, *plan.Block, error) {
	if !strings.EqualFold(filepath.Ext(arg), ".dsl") {
		if f.source != "" || f.scenario != "" {
			return nil, nil, badUsage(c, "--source and --scenario are for a FILE.dsl")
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
	var names []string
	for _, b := range p.Blocks {
		if b.Kind == plan.KindSource {
			names = append(names, b.Name)
		}
	}
	if f.source == "" && len(names) > 1 || f.source != "" && !slices.Contains(names, f.source) {
		return nil, nil, badUsage(c, "--source must name one of the sources: %s", strings.Join(names, ", "))
	}
	source := p.Find(cmp.Or(f.source, names[0]))
	return p.Schemas[source.Out].Fields, source, nil
}
