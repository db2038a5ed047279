package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newAuditQueriesCmd() *cobra.Command {
	req := &v1.QueryLogRequest{}
	c := &cobra.Command{
		Use: "queries HERD", Short: "Show who has read a herd's tables through the SQL endpoint", Args: cobra.ExactArgs(1),
		Long: `Show the statements that have read a herd's tables through runink sql --listen, newest first, with the versions
that they read. Strings and numbers are replaced with ?. This requires the admin role.`,
		Example: "  runink audit queries analytics --limit 20",
		RunE: withAPI(func(c *clusterCmd) error {
			req.Herd = c.args[0]
			return emitReply(c, v1.NewQueryServiceClient(c).Log, req, func(w io.Writer, resp *v1.QueryLogResponse) {
				row(w, "NUMBER", "TIME", "PRINCIPAL", "TABLES", "STATEMENT")
				for _, q := range resp.GetQueries() {
					row(w, q.GetNumber(), formatTime(q.GetTime()), q.GetPrincipal(), formatQueriedTables(q.GetTables()), q.GetStatement())
				}
			})
		}),
	}
	addClientFlags(c)
	c.Flags().Int32Var(&req.Limit, "limit", 100, "maximum number of records, up to 1000")
	c.Flags().Uint64Var(&req.Before, "before", 0, "only records before this number")
	return withOutputFlag(c)
}

func formatQueriedTables(tables []*v1.QueriedTable) string {
	var texts []string
	for _, t := range tables {
		text := fmt.Sprintf("%s@%d", t.GetName(), t.GetVersion())
		if t.GetMasked() {
			text += " (masked)"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}
