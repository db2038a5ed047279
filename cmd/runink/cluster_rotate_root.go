package main

import (
	"time"

	"github.com/spf13/cobra"
)

func newClusterRotateRootCmd() *cobra.Command {
	var finish, force bool
	var timeout time.Duration
	c := &cobra.Command{
		Use: "root", Short: "Rotate the cluster's root CA", Args: cobra.NoArgs,
		Long: `Rotate the root CA, and the node CA along with it. Run this command on the machine where the cluster
was created; the new root is generated there. The cluster then trusts both roots, so nodes that boot with
the old fingerprint (runink.ca) can still join.

Before you finish the rotation, update everything that uses the old root:
  nodes       boot them with the new fingerprint; "runink node list" marks the others as former-root
  clients     run "runink cluster status" once for each context on each machine
  operators   revoke and add them again, because the old root issued their certificates

Then run the command with --finish to stop trusting the old root. If either step is interrupted, run it
again.`,
		Example: "  runink cluster rotate root\n  runink cluster rotate root --finish",
		RunE: withAPI(func(c *clusterCmd) error {
			r, err := newRotator(c, timeout)
			if err != nil {
				return err
			}
			if finish {
				a, err := r.FinishRoot(c.Context(), force)
				if err != nil {
					return err
				}
				return emitf(c, a, "The cluster now trusts only one root CA: %s\n", r.Context.CA)
			}
			a, err := r.BeginRoot(c.Context())
			if err != nil {
				return err
			}
			return emitf(c, a, `The new root CA of cluster %s is %s.
The old root is trusted until you run: runink cluster rotate root --finish
Before you do, boot the nodes with the new fingerprint (runink.ca), run "runink cluster status" on other
machines that use the cluster, and add the other operators again.
`, r.Context.Cluster, r.Context.CA)
		}),
	}
	c.Flags().BoolVar(&finish, "finish", false, "stop trusting the old root CA")
	c.Flags().BoolVar(&force, "force", false, "finish even if nodes or operators still depend on the old root CA (with --finish)")
	c.Flags().DurationVar(&timeout, "wait", 2*time.Minute, "time to wait for all nodes to receive new certificates")
	return withOutputFlag(c)
}
