package main

import (
	"github.com/spf13/cobra"

	"github.com/runink/runink/pipeline/lsp"
)

func newLSPCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "lsp",
		Short: "Run the language server for .dsl and .sql files",
		Long: `Serve the Language Server Protocol on standard input and output. An editor starts this command to get
diagnostics, hover, completion and formatting for pipelines and their queries.`,
		Example: "  runink lsp",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return lsp.Serve(c.Context(), c.InOrStdin(), c.OutOrStdout())
		},
	}
}
