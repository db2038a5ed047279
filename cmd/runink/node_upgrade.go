package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/upgrade"
	"github.com/runink/runink/internal/node/release"
)

func newNodeUpgradeCmd() *cobra.Command {
	var binary, image string
	var netboot bool
	var flags rolloutFlags
	c := &cobra.Command{
		Use: "upgrade [NAME…]", Short: "Perform a rolling upgrade of nodes",
		Long: `Upgrade all Runink binaries on systemd hosts: either all of them, or those that you select. Each node is
drained, restarts with the new binaries when it is idle, and returns to service when it is ready. The
binaries come from the same release as this command, or from --binary.

With --image, upgrade the nodes that boot from their own disk instead. --image is the directory of a metal
image ("make metal") or of a signed image. For nodes that boot from the network or from removable media,
put the image there first, and add --netboot.

The cluster runs the upgrade as a rollout, which continues if this command ends; see "runink rollout".
Nodes that are off are upgraded when they return. If a node does not become ready, it rolls back
automatically, and the rollout stops. Run the command again to continue.`,
		Example: "  runink node upgrade\n  runink node upgrade n4 n5 --binary ./runink\n  runink node upgrade --image build/metal",
		RunE: withAPI(func(c *clusterCmd) error {
			group, pace, err := flags.parse(c)
			if err != nil {
				return err
			}
			if netboot && image == "" {
				return badUsage(c, "--netboot requires --image")
			}
			var target upgrade.Target
			if image != "" {
				target, err = upgrade.FromImage(image)
			} else {
				target, err = upgrade.FromBinary(c.Context(), binary)
			}
			if err != nil {
				return err
			}
			target.Netboot = netboot
			out, err := upgrade.Run(c.Context(), c.Client, target, upgrade.Options{
				Group: group, Pace: pace, Detach: flags.detach, Progress: c.ErrOrStderr(),
				Upload: func(ctx context.Context, path string) (string, error) {
					digest, _, err := newUploader(c.Client, release.Owner, c.ErrOrStderr()).file(ctx, "release", path)
					return digest, err
				},
			})
			if err != nil {
				return err
			}
			return emitJSON(c, out, func(w io.Writer) { printUpgrade(w, out) })
		}),
	}
	c.Flags().StringVar(&binary, "binary", "", "new runink binary, with the release's other binaries in the same directory (default: this binary)")
	c.Flags().StringVar(&image, "image", "", "directory of the metal image for nodes that boot from their own disk")
	c.MarkFlagsMutuallyExclusive("binary", "image")
	c.Flags().BoolVar(&netboot, "netboot", false, "also reboot the nodes that boot from the network or a medium, which must already have the image")
	flags.add(c)
	return withOutputFlag(c)
}

func printUpgrade(w io.Writer, u *upgrade.Result) {
	for _, n := range u.Upgraded {
		row(w, n, "runs "+u.Version+" "+upgrade.ShortDigest(u.Digest))
	}
	for _, n := range u.UpToDate {
		row(w, n, "already up to date")
	}
	for _, n := range u.Skipped {
		row(w, n.Node, "unchanged: "+n.Hint)
	}
}
