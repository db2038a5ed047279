package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newHerdEgressCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "egress", Short: "Manage a herd's egress allow-list",
		Long: `A herd's pipelines can connect only to the external destinations on its allow-list. Each entry has the
form HOST:PORT. HOST is a host name, *.SUFFIX, a network such as 10.1.0.0/16, or an IP address. PORT can
be *. A service on a cluster node can be allowed only by IP address, and only by an operator.`,
		Example: "  runink herd egress allow analytics db.example.org:5432",
	}
	for _, x := range []struct {
		use, short string
		set        func(*v1.HerdEgressRequest, []string)
	}{
		{"allow", "Add entries to a herd's egress allow-list", func(r *v1.HerdEgressRequest, list []string) { r.Allow = list }},
		{"deny", "Remove entries from a herd's egress allow-list", func(r *v1.HerdEgressRequest, list []string) { r.Deny = list }},
	} {
		sub := &cobra.Command{
			Use: x.use + " HERD HOST:PORT...", Short: x.short, Args: cobra.MinimumNArgs(2),
			Example: "  runink herd egress " + x.use + " analytics db.example.org:5432 '*.amazonaws.com:443'",
			RunE: withAPI(func(c *clusterCmd) error {
				req := &v1.HerdEgressRequest{Herd: c.args[0]}
				x.set(req, c.args[1:])
				return emitReply(c, v1.NewHerdServiceClient(c).Egress, req, func(w io.Writer, h *v1.Herd) {
					for _, r := range h.GetEgress() {
						fmt.Fprintln(w, r)
					}
				})
			}),
		}
		addOutputFlag(sub)
		c.AddCommand(sub)
	}
	return c
}
