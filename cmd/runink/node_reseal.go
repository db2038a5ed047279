package main

import (
	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
)

func newNodeResealCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "reseal NAME", Short: "Prepare a node's encrypted disk for a hardware or firmware change", Args: exactArgs(1, "NAME"),
		Long: `Prepare for a change that would otherwise lock the node's state disk: adding or removing a card that has
an option ROM, or changing the firmware's Secure Boot keys. The next boot unlocks the disk and reseals
its key.

Until then, any program that this machine boots can unlock the disk, so shut the node down immediately.`,
		Example: "  runink node reseal n1",
		RunE: withAPI(func(c *clusterCmd) error {
			reseal := func(node string) (*v1.ResealAnnouncement, error) {
				return v1.NewDiagnosisServiceClient(c).Reseal(c.Context(), &v1.ResealRequest{Node: node})
			}
			return askNodes(c, c.args[0], reseal, func(node string, a *v1.ResealAnnouncement) error {
				return emitf(c, a, "%s will reseal its disk on its next boot, if that is within %d powered-on hours; shut it down and make the change\n", node, a.GetHours())
			})
		}),
	})
}
