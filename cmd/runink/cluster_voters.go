package main

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newClusterQuorumCmd() *cobra.Command {
	var voters int32
	var replaceAfter time.Duration
	c := &cobra.Command{
		Use: "quorum", Short: "Show or set how many control nodes vote", Args: cobra.NoArgs,
		Long: `Show or set how many control nodes vote. The others are spares: they store the state too, and one of them
replaces a voter that stays unavailable.`,
		Example: "  runink cluster quorum --voters 3 --replace-after 5m",
		RunE: withAPI(func(c *clusterCmd) (err error) {
			client, q := v1.NewClusterServiceClient(c), &v1.Quorum{}
			if c.Flags().Changed("voters") {
				q.Voters = &voters
			}
			if c.Flags().Changed("replace-after") {
				q.ReplaceAfterSeconds = new(int64(math.Ceil(replaceAfter.Seconds())))
			}
			if q.Voters == nil && q.ReplaceAfterSeconds == nil {
				q, err = client.GetQuorum(c.Context(), &v1.GetQuorumRequest{})
			} else {
				q, err = client.SetQuorum(c.Context(), &v1.SetQuorumRequest{Quorum: q})
			}
			if err != nil {
				return err
			}
			return emit(c, q, func(w io.Writer) {
				if q.GetVoters() == 0 {
					row(w, "voters", "all control nodes")
				} else {
					row(w, "voters", q.GetVoters())
				}
				row(w, "replace after", time.Duration(q.GetReplaceAfterSeconds())*time.Second)
			})
		}),
	}
	c.Flags().Int32Var(&voters, "voters", 0, "number of voting control nodes (0 for all)")
	c.Flags().DurationVar(&replaceAfter, "replace-after", 0, "time after which an unavailable voter is replaced (0 for the default)")
	return withOutputFlag(c)
}

func newClusterRebuildCmd() *cobra.Command {
	return &cobra.Command{
		Use: "rebuild NODE", Short: "Replace a control node's differing state with the leader's", Args: exactArgs(1, "NODE"),
		Long: `Make a control node discard its state and copy the leader's. A node that differs from a majority does so by
itself, so this is needed only if no majority agrees.`,
		Example: "  runink cluster rebuild n3",
		RunE: withAPI(func(c *clusterCmd) error {
			if err := invoke(c, v1.NewClusterServiceClient(c).RebuildMember, &v1.RebuildMemberRequest{Node: c.args[0]}); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.ErrOrStderr(), "%s is copying the leader's state; `runink doctor` shows when it has finished\n", c.args[0])
			return err
		}),
	}
}
