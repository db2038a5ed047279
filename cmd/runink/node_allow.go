package main

import (
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/upgrade"
	"github.com/runink/runink/internal/errs"
)

func newNodeAllowCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "allow [FILE-or-DIGEST…]", Short: "Add EFI binaries to the allow-list for TPM attestation",
		Long: `Add EFI binaries to the allow-list and print the list. A machine can join by TPM attestation only if every
binary that its firmware started is allowed: the signed image and, for PXE boot, iPXE.`,
		Example: "  runink node allow signed/runink.efi signed/snponly.efi\n  runink node allow",
		RunE: changePrograms(func(c command, api v1.MachineServiceClient, p *v1.BootProgram) (*v1.BootProgram, error) {
			return api.AllowProgram(c.Context(), &v1.AllowProgramRequest{Digest: p.GetDigest(), Name: p.GetName()})
		}),
	})
}

func newNodeForbidCmd() *cobra.Command {
	var revoke bool
	c := &cobra.Command{
		Use: "forbid FILE-or-DIGEST…", Short: "Remove EFI binaries from the allow-list for TPM attestation", Args: cobra.MinimumNArgs(1),
		Long:    "Undo `runink node allow` and print the remaining allow-list. Nodes that have already joined are not affected.",
		Example: "  runink node forbid old/runink.efi",
		RunE: changePrograms(func(c command, api v1.MachineServiceClient, p *v1.BootProgram) (*v1.BootProgram, error) {
			return api.ForbidProgram(c.Context(), &v1.ForbidProgramRequest{Digest: p.GetDigest(), Revoke: revoke})
		}),
	}
	c.Flags().BoolVar(&revoke, "revoke", false, "revoke permanently, so that the binary cannot be allowed again or used for an upgrade")
	return withOutputFlag(c)
}

// changePrograms returns a RunE function that parses all arguments, applies change to each one, and prints the
// allow-list.
func changePrograms(change func(command, v1.MachineServiceClient, *v1.BootProgram) (*v1.BootProgram, error)) runFunc {
	return withAPI(func(c *clusterCmd) (err error) {
		machines, programs := v1.NewMachineServiceClient(c), make([]*v1.BootProgram, len(c.args))
		for i, arg := range c.args {
			if programs[i], err = upgrade.BootProgram(arg); err != nil {
				return errs.E(errs.Invalid, "node "+c.Name(), "%w", err).At(arg).WithHint(bootProgramHint)
			}
		}
		for _, p := range programs {
			if _, err := change(c, machines, p); err != nil {
				return err
			}
		}
		resp, err := machines.List(c.Context(), &v1.ListMachinesRequest{})
		if err != nil {
			return err
		}
		resp.Machines = nil
		return emit(c, resp, func(w io.Writer) {
			row(w, "ALLOWED", "NAME")
			for _, p := range resp.GetPrograms() {
				row(w, p.GetDigest(), p.GetName())
			}
			for i, p := range resp.GetRevoked() {
				if i == 0 {
					row(w, "REVOKED", "NAME")
				}
				row(w, p.GetDigest(), p.GetName())
			}
		})
	})
}

const bootProgramHint = "specify an .efi file from `runink image sign`, or \"sha256:\" followed by 64 hexadecimal digits"
