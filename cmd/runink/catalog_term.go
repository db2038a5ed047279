package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

func newCatalogTermCmd() *cobra.Command {
	c := &cobra.Command{Use: "term", Short: "Keep the glossary of a herd", Example: "  runink catalog term list"}
	put := &cobra.Command{
		Use: "put HERD TERM DEFINITION", Short: "Define a term of a herd's glossary", Args: exactArgs(3, "a HERD, a TERM and its DEFINITION"),
		Example: `  runink catalog term put analytics 'net revenue' 'Revenue after refunds, without tax'`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if strings.TrimSpace(args[2]) == "" {
				return badUsage(c, "the definition is empty")
			}
			_, err := v1.NewCatalogServiceClient(api).SetTerm(c.Context(), &v1.SetCatalogTermRequest{Herd: args[0], Name: args[1], Definition: args[2]})
			return err
		}),
	}
	remove := &cobra.Command{
		Use: "delete HERD TERM", Short: "Remove a definition; datasets keep the term", Args: exactArgs(2, "a HERD and a TERM"),
		Example: `  runink catalog term delete analytics 'net revenue'`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			_, err := v1.NewCatalogServiceClient(api).SetTerm(c.Context(), &v1.SetCatalogTermRequest{Herd: args[0], Name: args[1]})
			return err
		}),
	}
	req := &v1.ListCatalogTermsRequest{}
	list := &cobra.Command{
		Use: "list", Short: "List the terms of glossaries", Args: cobra.NoArgs,
		Example: "  runink catalog term list --herd analytics",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) error {
			l, err := v1.NewCatalogServiceClient(api).ListTerms(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, l, func(w io.Writer) {
				row(w, "HERD", "TERM", "DEFINITION")
				for _, t := range l.GetTerms() {
					row(w, t.GetHerd(), t.GetName(), t.GetDefinition())
				}
			})
		}),
	}
	list.Flags().StringVar(&req.Herd, "herd", "", "only the glossary of this herd")
	addOutputFlag(list)
	c.AddCommand(put, list, remove)
	return c
}
