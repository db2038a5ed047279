package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/rotate"
)

func newClusterRotateAuthorityCmd() *cobra.Command {
	var timeout time.Duration
	c := &cobra.Command{
		Use: "authority", Short: "Rotate the CA that signs node certificates", Args: cobra.NoArgs,
		Long: `Rotate the certificate authorities (CAs) that sign node and slice certificates. Every control node holds
their keys, so rotate them after you remove a control node. Always run "runink node remove NAME" first,
even if the node's disk was lost.

The root CA signs the new CA, so run this command on the machine where the cluster was created. Nodes
receive new certificates within seconds, and running pipelines are not interrupted. Once every available
node has a new certificate, the cluster revokes the old CA and nodes stop accepting its certificates.
A node that is unavailable receives its new certificate when it reconnects.

The command waits until the old CA is revoked. If you interrupt it, the rotation continues in the
cluster. Running it again during a rotation shows the progress and does not start a new rotation.`,
		Example: "  runink cluster rotate authority",
		RunE: withAPI(func(c *clusterCmd) error {
			r, err := newRotator(c, timeout)
			if err != nil {
				return err
			}
			a, err := r.Authority(c.Context())
			if err != nil {
				return err
			}
			st, err := v1.NewClusterServiceClient(c).Status(c.Context(), &v1.ClusterStatusRequest{})
			if err != nil {
				return err
			}
			if err := updateTrust(c, st); err != nil {
				return err
			}
			return emit(c, a, func(w io.Writer) {
				fmt.Fprintf(w, "The node CA is %s.\n", a.GetKey())
				if a.GetFormer() == "" {
					fmt.Fprintln(w, "The old CA is revoked.")
					return
				}
				fmt.Fprintf(w, "The old CA, %s, is still trusted because these nodes do not have a new certificate yet: %s.\n"+
					"The cluster revokes it once they do.\n", a.GetFormer(), strings.Join(a.GetWaitingFor(), ", "))
			})
		}),
	}
	c.Flags().DurationVar(&timeout, "wait", 2*time.Minute, "time to wait for the old CA to be revoked")
	return withOutputFlag(c)
}

// updateTrust updates the revocation list and the pinned root CA of the command's context.
func updateTrust(c command, st *v1.ClusterStatusResponse) error {
	cc, err := loadContext(c)
	if err != nil {
		return err
	}
	return rotate.UpdateTrust(cc.cfg, cc.name, st, c.ErrOrStderr())
}
