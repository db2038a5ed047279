package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/node/nodecfg"
)

func newNodeMachinesCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "machines", Short: "List admitted and pending network-boot machines", Args: cobra.NoArgs,
		Long: `List the machines that have sent a boot request to a netboot service and are waiting to be admitted, and
the admitted machines with their node names. A pending machine is removed from the list one hour after its
last request. Machines that join by TPM attestation are listed as tpm:….

After the table, the output lists the disks of pending machines. If a machine was rejected or its state
disk is locked, it also shows the reason and the next step.`,
		Example: "  runink node machines",
		RunE: replyPrinter(v1.NewMachineServiceClient, v1.MachineServiceClient.List, &v1.ListMachinesRequest{},
			func(w io.Writer, resp *v1.ListMachinesResponse) {
				row(w, "MACHINE", "STATE", "NODE", "ROLE", "MAC", "UUID", "FIRMWARE", "LAST SEEN")
				for _, m := range resp.GetMachines() {
					row(w, m.GetId(), m.GetState(), m.GetNode(), m.GetRole(), m.GetMac(), m.GetUuid(), m.GetFirmware(), formatTime(m.GetLastSeen()))
				}
				for _, m := range resp.GetMachines() {
					if len(m.GetDisks()) > 0 {
						fmt.Fprintf(w, "\ndisks of %s, for --install:\n  %s\n", m.GetId(), strings.Join(m.GetDisks(), "\n  "))
					}
					if m.GetProblem() != "" {
						fmt.Fprintf(w, "\n%s: %s\n  what to do: %s\n", cmp.Or(m.GetNode(), m.GetId()), m.GetProblem(), m.GetNextStep())
					}
				}
			}),
	})
}

func newNodeAdmitCmd() *cobra.Command {
	req := &v1.AdmitMachineRequest{}
	var disk, wipe string
	c := &cobra.Command{
		Use: "admit MAC-or-UUID --node NAME", Short: "Admit a machine to boot from the network as a node", Args: exactArgs(1, "MAC-or-UUID"),
		Long: `Allow a machine to boot from the network as the given node. Identify the machine by the MAC address of its
boot interface or by its firmware UUID. You can admit a machine before it first sends a boot request. Each
boot then receives a new token for that node.

With --install DISK, the machine installs itself to that disk (/dev/sda, serial:… or wwn:…) on its next
network boot; see runink.install in docs/operate/media.md. The disk must be empty or be confirmed with
--wipe. A disk that already has this image installed is left unchanged. To change the disk, admit the
machine again as the same node; omit --install to disable installation.

With tpm:… instead of an address, the machine joins by TPM attestation, and the node cannot join with a
token (see docs/operate/tpm.md).`,
		Example: `  runink node admit 52:54:00:12:34:56 --node n7 --role worker
  runink node admit 52:54:00:12:34:56 --node n7 --install /dev/sda
  runink node admit 4c4c4544-0042-3510-8052-b4c04f4d4b32 --node n8
  runink node admit tpm:5f1c0e7a9b3d4c62a8e07d1b6f29c354 --node n9`,
		RunE: withAPI(func(c *clusterCmd) error {
			if req.Node == "" {
				return missingFlag("node admit", "--node").WithHint("specify the machine's node name, such as --node n7")
			}
			req.Id, req.Install, req.Wipe = c.args[0], "", wipe
			if disk != "" || wipe != "" {
				kernelArgs, err := installKernelArgs("--install", disk, wipe)
				if err != nil {
					return err
				}
				if disk != "" {
					req.Install = strings.TrimPrefix(kernelArgs[0], nodecfg.Prefix+"install=")
				}
			}
			return emitReply(c, v1.NewMachineServiceClient(c).Admit, req, func(w io.Writer, m *v1.Machine) {
				row(w, "machine", m.GetId())
				row(w, "state", m.GetState())
				row(w, "node", m.GetNode())
				row(w, "role", m.GetRole())
				row(w, "mac", m.GetMac())
				row(w, "uuid", m.GetUuid())
				optionalRow(w, "install", m.GetInstall())
				optionalRow(w, "wipe", m.GetWipe())
			})
		}),
	}
	c.Flags().StringVar(&req.Node, "node", "", "node name for the machine")
	c.Flags().StringVar(&disk, "install", "", "disk to install to: /dev/NAME, serial:… or wwn:…")
	c.Flags().StringVar(&wipe, "wipe", "", "identifier of the disk, to confirm that its contents can be erased")
	c.Flags().StringVar(&req.Role, "role", "worker", "node role: worker, or for a machine with a TPM also control or control+worker")
	return withOutputFlag(c)
}

func newNodeReadmitCmd() *cobra.Command {
	return &cobra.Command{
		Use: "readmit NAME FINGERPRINT", Short: "Accept a worker whose join was lost in a recovery", Args: exactArgs(2, "NAME FINGERPRINT"),
		Long: `A recovered cluster refuses the workers that joined after its backup. "runink doctor" lists them
with the fingerprints of their keys. This command lets such a worker join again with its key, which
it does within a minute. It cannot bring back a node that was removed.`,
		Example: "  runink node readmit n7 sha256:3f…",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewMachineServiceClient(c).Readmit, &v1.ReadmitNodeRequest{Name: c.args[0], Key: c.args[1]})
		}),
	}
}

func newNodeForgetCmd() *cobra.Command {
	return &cobra.Command{
		Use: "forget MAC-or-UUID", Short: "Remove a machine from network boot", Args: exactArgs(1, "MAC-or-UUID"),
		Long: `Delete a machine's record and any unused token, or remove the machine from the pending list. If it has
already joined, it remains a node until you run "runink node remove".`,
		Example: "  runink node forget 52:54:00:12:34:56",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewMachineServiceClient(c).Forget, &v1.ForgetMachineRequest{Id: c.args[0]})
		}),
	}
}
