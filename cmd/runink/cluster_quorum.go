package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func newClusterRecoverCmd() *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use: "recover NODE", Short: "Recover a lost quorum from a surviving control node", Args: exactArgs(1, "NODE"),
		Long: `Make NODE the only control node, after a majority of them has been lost for good. The others must be
off. They are removed, and can join again only with an empty disk. Changes that had not reached NODE
are lost. Workers return by themselves and keep their jobs.

Without --yes, the command only shows what would be lost.`,
		Example: "  runink cluster recover n1 --yes",
		RunE: withAPI(func(c *clusterCmd) error {
			return clusterRecover(c, c.args[0], yes)
		}),
	}
	c.Flags().BoolVar(&yes, "yes", false, "confirm that the other control nodes are off and will not return")
	return withOutputFlag(c)
}

func clusterRecover(c *clusterCmd, node string, yes bool) error {
	cluster := v1.NewClusterServiceClient(c)
	r, err := cluster.Recover(c.Context(), &v1.RecoverRequest{Node: node, DryRun: !yes})
	if err != nil {
		return err
	}
	if err := emit(c, r, func(w io.Writer) { printRecovery(w, node, r) }); err != nil {
		return err
	}
	if !yes {
		return errs.E(errs.Invalid, "cluster recover", "nothing was changed").WithField("--yes").
			WithHint("make sure that the other control nodes are off, and pass --yes to confirm")
	}
	eprintf(c, `Recovered. Jobs that were waiting are held, because they may have run; release them with scontrol release.
%s is now the only control node. Add others with: runink token create --node NAME --role control
`, node)
	st, err := cluster.Status(c.Context(), &v1.ClusterStatusRequest{})
	if err != nil {
		return err
	}
	return updateTrust(c, st)
}

func printRecovery(w io.Writer, node string, r *v1.RecoverResponse) {
	since := "the last snapshot that " + node + " received"
	if r.LastChange != nil {
		since = formatTime(r.LastChange)
	}
	row(w, "survivor", node)
	row(w, "given up", strings.Join(r.GivenUp, ", "))
	row(w, "lost changes", "any after "+since+", including submissions, revocations and erasures, which you must repeat")
	row(w, "lost artifacts", r.MissingArtifacts)
}
