package main

import (
	"fmt"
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
		Short:   "Make and compare contracts, which say what the rows of a file hold",
		Example: "  runink contract infer sales.csv",
	}
	c.AddCommand(newContractInferCmd(), newContractDiffCmd())
	return c
}

func newContractInferCmd() *cobra.Command {
	standard := false
	c := &cobra.Command{
		Use:   "infer FILE",
		Short: "Write the contract of a file as a Go struct or as YAML",
		Long: `Infer finds the columns of a CSV, JSON or Parquet file and their types, as "runink show" does, and
prints them as a Go struct for the folder contracts beside a pipeline, or with --odcs as a
contract of the Open Data Contract Standard 3.1, which needs no Go. A pipeline that is to read
this very file needs none: a @source without @contract takes its columns from the file.`,
		Example: `  runink contract infer sales.csv | tee contracts/sales.go
  runink contract infer --odcs sales.csv | tee contracts/sales.odcs.yaml`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			t, err := look(c, args[0], 0)
			if err != nil {
				return err
			}
			t.WidenLists()
			name, remarks := typeName(args[0]), contractRemarks(t)
			if !standard {
				_, err = io.WriteString(c.OutOrStdout(), t.Struct(name, remarks...))
				return err
			}
			text, err := odcs.Write(name, t.Fields)
			if err != nil {
				return err
			}
			for _, r := range remarks {
				fmt.Fprintf(c.OutOrStdout(), "# %s\n", r)
			}
			_, err = c.OutOrStdout().Write(text)
			return err
		},
	}
	addReadingFlags(c)
	c.Flags().BoolVar(&standard, "odcs", false, "write a contract of the Open Data Contract Standard 3.1")
	return c
}

// typeName makes the name of a contract from that of a file.
func typeName(file string) string {
	base, _, _ := strings.Cut(filepath.Base(file), ".")
	if name := infer.GoName(base); name != "" {
		return name
	}
	return "Row"
}
