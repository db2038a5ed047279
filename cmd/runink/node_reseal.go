package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
)

func newNodeResealCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "reseal NAME", Short: "Keep a node's encrypted disk open over a change of its cards or firmware", Args: exactArgs(1, "NAME"),
		Long: `Announce a change that would lock the node's state disk: a card with a ROM is added or removed, or the
firmware's Secure Boot keys change. The next boot opens the disk and seals it again.

Until then any program that this machine boots can open the disk, so shut the node down right away.`,
		Example: "  runink node reseal n1",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			a, err := v1.NewDiagnosisServiceClient(api).Reseal(c.Context(), &v1.ResealRequest{Node: args[0]})
			if err != nil {
				return err
			}
			return emit(c, a, func(w io.Writer) {
				fmt.Fprintf(w, "the next boot of %s seals its disk again, if it comes within %d hours of power; shut it down and make the change\n", args[0], a.GetHours())
			})
		}),
	}
	addOutputFlag(c)
	return c
}
