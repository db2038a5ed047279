package main

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/upgrade"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/nodelist"
	"github.com/runink/runink/internal/rollout"
)

func newRolloutCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "rollout", Short: "Inspect, pause, cancel and reverse upgrades and reboots",
		Long:    `"runink node upgrade" and "runink node reboot" start rollouts. Without an ID, these commands use the latest one.`,
		Example: "  runink rollout list",
	}, newRolloutListCmd(), newRolloutGetCmd(),
		newRolloutChangeCmd("pause", "Restart no more nodes, and return the draining ones to service"),
		newRolloutChangeCmd("resume", "Continue a paused or stopped rollout, and retry its failed nodes"),
		newRolloutChangeCmd("cancel", "End a rollout, or leave some of its nodes out"),
		newRolloutChangeCmd("undo", "Return the nodes of an upgrade to what they ran before"))
}

func newRolloutListCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "list", Short: "List rollouts", Args: cobra.NoArgs, Example: "  runink rollout list",
		RunE: replyPrinter(v1.NewRolloutServiceClient, v1.RolloutServiceClient.List, &v1.ListRolloutsRequest{},
			func(w io.Writer, resp *v1.ListRolloutsResponse) {
				row(w, "ID", "STATE", "STARTED", "REASON", "NODES")
				for _, r := range resp.Rollouts {
					row(w, r.Id, r.State, time.Unix(r.Started, 0).Format(time.DateTime), r.Reason, countPhases(r))
				}
			}),
	})
}

func newRolloutGetCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "get [ID]", Short: "Show the progress of each node", Args: cobra.MaximumNArgs(1), Example: "  runink rollout get",
		RunE: withAPI(func(c *clusterCmd) error {
			id, err := rolloutID(c)
			if err != nil {
				return err
			}
			r, err := v1.NewRolloutServiceClient(c).Get(c.Context(), &v1.GetRolloutRequest{Id: id})
			if err != nil {
				return err
			}
			return emitRollout(c, r)
		}),
	})
}

func newRolloutChangeCmd(action, short string) *cobra.Command {
	var nodes []string
	var detach bool
	c := &cobra.Command{
		Use: action + " [ID]", Short: short, Args: cobra.MaximumNArgs(1), Example: "  runink rollout " + action,
		RunE: withAPI(func(c *clusterCmd) error {
			id, err := rolloutID(c)
			if err != nil {
				return err
			}
			names, err := nodelist.Expand(nodes...)
			if err != nil {
				return err
			}
			r, err := v1.NewRolloutServiceClient(c).Change(c.Context(), &v1.ChangeRolloutRequest{Id: id, Action: action, Nodes: names})
			if err != nil {
				return err
			}
			if action == "undo" && !detach {
				return followRollout(c, r)
			}
			return emitRollout(c, r)
		}),
	}
	switch action {
	case "cancel":
		c.Flags().StringArrayVar(&nodes, "nodes", nil, "leave only these nodes out, such as n4,n[7-9]")
	case "undo":
		c.Flags().BoolVar(&detach, "detach", false, detachUsage)
	}
	return withOutputFlag(c)
}

func rolloutID(c *clusterCmd) (uint32, error) {
	if len(c.args) == 0 {
		return 0, nil
	}
	id, err := strconv.ParseUint(c.args[0], 10, 32)
	if err != nil || id == 0 {
		return 0, badUsage(c, "%q is not the ID of a rollout", c.args[0])
	}
	return uint32(id), nil
}

// followRollout waits for a rollout, and fails unless it has changed all its nodes.
func followRollout(c *clusterCmd, r *v1.Rollout) error {
	r, err := upgrade.Follow(c.Context(), v1.NewRolloutServiceClient(c), r, c.ErrOrStderr())
	if err != nil {
		return err
	}
	if err := emitRollout(c, r); err != nil {
		return err
	}
	for _, s := range r.Nodes {
		if s.Phase != rollout.Done {
			return upgrade.Unchanged(r, s)
		}
	}
	return nil
}

func emitRollout(c command, r *v1.Rollout) error {
	return emit(c, r, func(w io.Writer) {
		row(w, fmt.Sprintf("rollout %d is %s: %s", r.Id, r.State, r.Reason))
		row(w, "NODE", "PHASE", "SINCE", "DETAIL")
		for _, s := range r.Nodes {
			row(w, s.Name, s.Phase, time.Unix(s.Since, 0).Format(time.DateTime), s.Detail)
		}
	})
}

func countPhases(r *v1.Rollout) string {
	counts := map[string]int{}
	for _, s := range r.Nodes {
		counts[s.Phase]++
	}
	var parts []string
	for phase, count := range mapsx.Sorted(counts) {
		parts = append(parts, fmt.Sprint(count, " ", phase))
	}
	return strings.Join(parts, ", ")
}
