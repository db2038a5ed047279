package main

import (
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/odcs"
)

func newContractCmd() *cobra.Command {
	c := &cobra.Command{
		Use:     "contract",
		Short:   "Infer and compare data contracts (schemas)",
		Example: "  runink contract infer sales.csv",
	}
	c.AddCommand(newContractInferCmd(), newContractDiffCmd())
	return c
}

func newContractInferCmd() *cobra.Command {
	asODCS := false
	c := &cobra.Command{
		Use:   "infer FILE",
		Short: "Infer a contract from a data file, as a Go struct or YAML",
		Long: `Infer the columns and types of a CSV, JSON or Parquet file, as "runink show" does, and print them as a
Go struct for the pipeline's contracts directory. With --odcs, print an Open Data Contract Standard 3.1
contract instead, which does not require Go.

A pipeline that reads only this file does not need a contract: a @source without @contract infers its
columns from the file.`,
		Example: `  runink contract infer sales.csv | tee contracts/sales.go
  runink contract infer --odcs sales.csv | tee contracts/sales.odcs.yaml`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			t, err := inspectFile(c, args[0], 0)
			if err != nil {
				return err
			}
			if t.HasSchema() {
				t.AdoptShapes(false)
			}
			t.WidenLists()
			name, remarks := typeName(args[0]), contractRemarks(t)
			if !asODCS {
				_, err = io.WriteString(c.OutOrStdout(), t.Struct(name, remarks...))
				return err
			}
			text, err := odcs.Write(name, t.Fields)
			if err != nil {
				return err
			}
			for _, r := range remarks {
				printf(c, "# %s\n", r)
			}
			_, err = c.OutOrStdout().Write(text)
			return err
		},
	}
	addReadingFlags(c)
	c.Flags().BoolVar(&asODCS, "odcs", false, "print an Open Data Contract Standard 3.1 contract")
	return c
}

// typeName derives a contract's type name from a file name.
func typeName(file string) string {
	base, _, _ := strings.Cut(filepath.Base(file), ".")
	if name := infer.GoName(base); name != "" {
		return name
	}
	return "Row"
}
