package main

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

// newInstallCmd returns the command that prints the kernel arguments for installing a node. The operator runs it on
// another machine, because the target machine has no shell and does not belong to any cluster before its first boot.
func newInstallCmd() *cobra.Command {
	var disk, wipe string
	var token tokenFlags
	c := &cobra.Command{
		Use: "install NAME --disk DISK", Short: "Print the kernel arguments that install a node to disk", Args: exactArgs(1, "NAME"),
		Long: `Create a join token for a node and print the kernel arguments that install it. A machine that boots from
the ISO or the network with these arguments installs itself to DISK, immediately starts running as that
node, and boots from the disk from then on.

DISK is /dev/sda, serial:… or wwn:…, as seen by that machine. If the disk is not empty, the machine
refuses to install, and shows the disk's contents and the --wipe value needed to overwrite them.

With -q, print only the kernel arguments, in the form that "bin/runink-image iso" accepts.`,
		Example: `  runink install n7 --disk /dev/sda
  runink install n7 --disk serial:S3Z8NB0K --wipe serial:S3Z8NB0K`,
		RunE: withAPI(func(c *clusterCmd) error {
			if err := token.check(); err != nil {
				return err
			}
			installArgs, err := installKernelArgs("--disk", disk, wipe)
			if err != nil {
				return err
			}
			resp, err := token.create(c, c.args[0])
			if err != nil {
				return err
			}
			resp.CommandLine = strings.Join(append([]string{resp.GetCommandLine()}, installArgs...), " ")
			if token.quiet {
				printLine(c, resp.GetCommandLine())
				return nil
			}
			return emitf(c, resp, "Token %s admits node %s as %s, once, until %s.\nBoot the machine from an ISO, or over the network, with this on its kernel command line:\n\n  %s\n",
				resp.GetId(), c.args[0], token.role, formatTime(resp.GetExpires()), resp.GetCommandLine())
		}),
	}
	c.Flags().StringVar(&disk, "disk", "", "disk to install to: /dev/NAME, serial:… or wwn:…")
	c.Flags().StringVar(&wipe, "wipe", "", "identifier of the disk, to confirm that its contents can be erased")
	token.add(c)
	addClientFlags(c)
	return withOutputFlag(c)
}

// installKernelArgs returns the kernel arguments for disk and wipe. It validates them as the machine will when it
// boots. flag is the name of the flag that specified disk, for use in errors.
func installKernelArgs(flag, disk, wipe string) ([]string, error) {
	if strings.HasPrefix(disk, "/") {
		disk = "path:" + disk
	}
	if disk == "" && flag == "--disk" {
		wipe = "" // only `node admit` can wipe without installing
	}
	list, err := nodecfg.InstallArgs(disk, wipe)
	if e, ok := errors.AsType[*errs.Error](err); ok {
		field := map[string]string{nodecfg.Prefix + "install": flag, nodecfg.Prefix + "wipe": "--wipe"}[e.Field]
		return nil, errs.E(errs.Invalid, "", "%w", e.Err).WithField(field).WithHint("%s", errs.HintOf(err))
	}
	return list, err
}
