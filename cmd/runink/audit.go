package main

import (
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/overview"
)

func newAuditCmd() *cobra.Command {
	req := &v1.ListAuditRequest{}
	var oldest bool
	var since, until string
	c := &cobra.Command{
		Use: "audit", Short: "Show the audit log", Args: cobra.NoArgs,
		Long: `Show the audit record of every change, every secret access and every read of data, newest first. Reads
appear within a few seconds.

The output also includes machines that were rejected because their token or certificate does not belong
to this cluster. These entries are marked "kept=in memory": they are not written to the log, and are
lost when the leader changes.`,
		Example: "  runink audit --limit 20\n  runink audit --action identity.join -o json\n  runink audit --by alice --object table://orders --since 24h",
		RunE: withAPI(func(c *clusterCmd) (err error) {
			req.NewestFirst = !oldest
			if req.Since, err = parsePointInTime(c, "since", since); err != nil {
				return err
			}
			if req.Until, err = parsePointInTime(c, "until", until); err != nil {
				return err
			}
			return emitReply(c, v1.NewAuditServiceClient(c).List, req, func(w io.Writer, resp *v1.ListAuditResponse) {
				row(w, "INDEX", "TIME", "PRINCIPAL", "ACTION", "OUTCOME", "DETAIL")
				for _, e := range resp.GetEntries() {
					row(w, e.GetIndex(), formatTime(e.GetTime()), overview.PrincipalOf(e), e.GetAction(), e.GetOutcome(), formatLabels(e.GetDetail()))
				}
			})
		}),
	}
	addClientFlags(c)
	c.Flags().Int32Var(&req.Limit, "limit", 100, "maximum number of entries, up to 1000")
	c.Flags().Uint64Var(&req.After, "after", 0, "only entries after this index")
	c.Flags().StringVar(&req.Action, "action", "", "only actions with this prefix, such as \"secrets.\"")
	c.Flags().StringVar(&req.Principal, "by", "", "only principals, or names of API keys, that contain this text")
	c.Flags().StringVar(&req.Object, "object", "", "only entries whose details contain this text, such as a table, a run or a node")
	c.Flags().StringVar(&since, "since", "", "only entries since this date, timestamp or duration ago")
	c.Flags().StringVar(&until, "until", "", "only entries before this date, timestamp or duration ago")
	c.Flags().BoolVar(&oldest, "oldest-first", false, "show the oldest entries first")
	addOutputFlag(c)
	c.AddCommand(newAuditQueriesCmd(), newAuditExportCmd())
	return c
}
