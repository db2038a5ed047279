package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newCatalogTermCmd() *cobra.Command {
	c := &cobra.Command{Use: "term", Short: "Manage a herd's glossary", Example: "  runink catalog term list"}
	put := &cobra.Command{
		Use: "put HERD TERM DEFINITION", Short: "Define a glossary term", Args: exactArgs(3, "HERD TERM DEFINITION"),
		Example: `  runink catalog term put analytics 'net revenue' 'Revenue after refunds, without tax'`,
		RunE: withAPI(func(c *clusterCmd) error {
			if strings.TrimSpace(c.args[2]) == "" {
				return badUsage(c, "the definition is empty")
			}
			return invoke(c, v1.NewCatalogServiceClient(c).SetTerm, &v1.SetCatalogTermRequest{Herd: c.args[0], Name: c.args[1], Definition: c.args[2]})
		}),
	}
	remove := &cobra.Command{
		Use: "delete HERD TERM", Short: "Delete a term's definition without removing the term from datasets", Args: exactArgs(2, "HERD TERM"),
		Example: `  runink catalog term delete analytics 'net revenue'`,
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewCatalogServiceClient(c).SetTerm, &v1.SetCatalogTermRequest{Herd: c.args[0], Name: c.args[1]})
		}),
	}
	req := &v1.ListCatalogTermsRequest{}
	list := withOutputFlag(&cobra.Command{
		Use: "list", Short: "List glossary terms", Args: cobra.NoArgs,
		Example: "  runink catalog term list --herd analytics",
		RunE: replyPrinter(v1.NewCatalogServiceClient, v1.CatalogServiceClient.ListTerms, req,
			func(w io.Writer, l *v1.ListCatalogTermsResponse) {
				row(w, "HERD", "TERM", "DEFINITION")
				for _, t := range l.GetTerms() {
					row(w, t.GetHerd(), t.GetName(), t.GetDefinition())
				}
			}),
	})
	addHerdFilter(list, &req.Herd)
	c.AddCommand(put, list, remove)
	return c
}
