package main

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

func newAuditExportCmd() *cobra.Command {
	var after uint64
	var follow bool
	c := &cobra.Command{
		Use: "export", Short: "Export the audit log without gaps", Args: cobra.NoArgs,
		Long: `Print the audit log as JSON lines, oldest first. To continue an earlier export, pass the index of its last
line as --after. The command fails if retention has removed an entry that it should have printed.`,
		Example: "  runink audit export --after 0",
		RunE: withAPI(func(c *clusterCmd) error {
			return exportAudit(c.Context(), v1.NewAuditServiceClient(c), after, follow, c.OutOrStdout())
		}),
	}
	addClientFlags(c)
	c.Flags().Uint64Var(&after, "after", 0, "index of the last entry that has been exported (default: start with the oldest that is kept)")
	c.Flags().BoolVar(&follow, "follow", false, "keep printing new entries until interrupted")
	return c
}

func exportAudit(ctx context.Context, api v1.AuditServiceClient, after uint64, follow bool, out io.Writer) error {
	const pageSize, pollInterval = 1000, time.Second
	var removedBefore uint64 // A first export does not miss what was removed before it began.
	for isFirst := after == 0; ; isFirst = false {
		page, err := api.List(ctx, &v1.ListAuditRequest{After: after, Limit: pageSize})
		if err != nil {
			return err
		}
		if isFirst {
			removedBefore = page.GetRemovedTo()
		}
		if page.GetRemovedTo() > max(after, removedBefore) {
			return errs.E(errs.Conflict, "export audit log", "retention has removed entries after index %d, up to index %d", after, page.GetRemovedTo()).
				WithHint("export all that is left without --after, and then export more often or with --follow")
		}
		var lines []byte // One write for each page, because entries with the same index must not be split.
		for _, e := range page.GetEntries() {
			if lines, err = (protojson.MarshalOptions{UseProtoNames: true}).MarshalAppend(lines, e); err != nil {
				return err
			}
			lines, after = append(lines, '\n'), e.GetIndex()
		}
		if _, err := out.Write(lines); err != nil {
			return errs.Wrap("export audit log", err)
		}
		if len(page.GetEntries()) < pageSize && (!follow || retry.Sleep(ctx, pollInterval) != nil) {
			return nil
		}
	}
}
