package main

import (
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newAuditCmd() *cobra.Command {
	req := &v1.ListAuditRequest{}
	var oldest bool
	c := &cobra.Command{
		Use: "audit", Short: "Show the audit log", Args: cobra.NoArgs,
		Long: `Show the audit record of every change and every secret access, newest first.

The output also includes machines that were rejected because their token or certificate does not belong
to this cluster. These entries are marked "kept=in memory": they are not written to the log, and are
lost when the leader changes.`,
		Example: "  runink audit --limit 20\n  runink audit --action identity.join -o json",
		RunE: withAPI(func(c *clusterCmd) error {
			req.NewestFirst = !oldest
			return emitReply(c, v1.NewAuditServiceClient(c).List, req, func(w io.Writer, resp *v1.ListAuditResponse) {
				row(w, "INDEX", "TIME", "PRINCIPAL", "ACTION", "OUTCOME", "DETAIL")
				for _, e := range resp.GetEntries() {
					row(w, e.GetIndex(), formatTime(e.GetTime()), e.GetPrincipal(), e.GetAction(), e.GetOutcome(), formatLabels(e.GetDetail()))
				}
			})
		}),
	}
	addClientFlags(c)
	c.Flags().Int32Var(&req.Limit, "limit", 100, "maximum number of entries, up to 1000")
	c.Flags().Uint64Var(&req.After, "after", 0, "only entries after this index")
	c.Flags().StringVar(&req.Action, "action", "", "only actions with this prefix, such as \"secrets.\"")
	c.Flags().BoolVar(&oldest, "oldest-first", false, "show the oldest entries first")
	addOutputFlag(c)
	c.AddCommand(newAuditQueriesCmd())
	return c
}
