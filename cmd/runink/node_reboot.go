package main

import (
	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/upgrade"
	"github.com/runink/runink/controlplane/runs/model"
)

func newNodeRebootCmd() *cobra.Command {
	var flags rolloutFlags
	var reason string
	var submitHosts bool
	c := &cobra.Command{
		Use: "reboot [NAME…]", Short: "Reboot nodes as soon as they are idle",
		Long: `Drain the selected nodes, reboot each one when its jobs have ended, and return it to service. A node that
an operator has drained stays drained.

The cluster runs the reboots as a rollout, which continues if this command ends; see "runink rollout".`,
		Example: "  runink node reboot n4\n  runink node reboot n2 --reason microcode --detach",
		RunE: withAPI(func(c *clusterCmd) error {
			group, pace, err := flags.parse(c)
			if err != nil {
				return err
			}
			if len(group.Names) == 0 && group.Label == "" {
				return badUsage(c, "name the nodes, or select them with --nodes-with")
			}
			list, err := v1.NewNodeServiceClient(c).List(c.Context(), &v1.ListNodesRequest{})
			if err != nil {
				return err
			}
			nodes, err := group.Filter(list.GetNodes())
			if err != nil {
				return err
			}
			for _, n := range nodes {
				if n.Labels[model.LabelSubmit] == "true" && len(nodes) > 1 && !submitHosts {
					return badUsage(c, "%s is a submit host, so its reboot ends the jobs of salloc and srun there; leave it out, or add --submit-hosts", n.Name)
				}
			}
			r, err := v1.NewRolloutServiceClient(c).Start(c.Context(), &v1.StartRolloutRequest{Nodes: upgrade.Names(nodes), Limits: pace.Limits(len(nodes)), Reason: reason})
			if err != nil {
				return err
			}
			if flags.detach {
				return emitRollout(c, r)
			}
			return followRollout(c, r)
		}),
	}
	c.Flags().StringVar(&reason, "reason", "", "reason that users see while a node drains")
	c.Flags().BoolVar(&submitHosts, "submit-hosts", false, "allow submit hosts among several nodes; they reboot without waiting for their users")
	flags.add(c)
	return withOutputFlag(c)
}
