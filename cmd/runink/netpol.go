package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newNetpolCmd() *cobra.Command {
	explain := withOutputFlag(&cobra.Command{
		Use: "explain RUN", Short: "Show what a run's slices can connect to, and why", Args: exactArgs(1, "one RUN"),
		Long:    "Show the destinations that a run's slices can connect to, and why. All other connections are blocked.",
		Example: "  runink netpol explain 1hkz3v0c8q2m4x7a",
		RunE: withAPI(func(c *clusterCmd) error {
			return emitReply(c, v1.NewRunServiceClient(c).Explain, &v1.ExplainRunRequest{Id: c.args[0]}, func(w io.Writer, e *v1.ExplainRunResponse) {
				if len(e.Reaches) == 0 {
					fmt.Fprintln(w, "the run's slices make no connections")
					return
				}
				row(w, "SLICE", "TO", "ALLOWED", "WHY")
				for _, r := range e.Reaches {
					row(w, r.Slice, r.To, map[bool]string{true: "yes", false: "no"}[r.Allowed], r.Why)
				}
				for _, r := range e.Reaches {
					if r.Hint != "" {
						fmt.Fprintln(w, "\n"+r.Hint)
					}
				}
			})
		}),
	})
	return clientGroup(&cobra.Command{
		Use: "netpol", Short: "Inspect the network policy",
		Example: "  runink netpol explain 1hkz3v0c8q2m4x7a",
	}, explain)
}
