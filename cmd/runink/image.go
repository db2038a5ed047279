package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/admin/upgrade"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/secureboot"
)

func newImageCmd() *cobra.Command {
	keys := newImageKeysCmd()
	c := &cobra.Command{Use: "image", Short: "Sign and verify node images for Secure Boot", Example: keys.Example}
	for _, verb := range []*cobra.Command{keys, newImageSignCmd(), newImageVerifyCmd(), newImageRevokeCmd()} {
		addOutputFlag(verb)
		c.AddCommand(verb)
	}
	return c
}

func newImageKeysCmd() *cobra.Command {
	var site string
	c := &cobra.Command{
		Use: "keys DIR", Short: "Generate a site's Secure Boot and signing keys", Args: exactArgs(1, "DIR"),
		Long: `Generate the UEFI keys PK, KEK and db, and the manifest key, in a new directory. Keep the directory
secret and back it up. PK.key and KEK.key are not needed for signing.`,
		Example: "  runink image keys site-keys",
		RunE: func(c *cobra.Command, args []string) error {
			pin, err := secureboot.MakeKeys(args[0], site)
			if err != nil {
				return err
			}
			return emitJSON(c, map[string]string{"keys": args[0], "signer": pin}, func(w io.Writer) {
				row(w, "keys", args[0])
				row(w, "signer", pin)
			})
		},
	}
	c.Flags().StringVar(&site, "site", "Runink", "certificate name shown in the firmware menu")
	return c
}

func newImageSignCmd() *cobra.Command {
	var o secureboot.SignOptions
	c := &cobra.Command{
		Use: "sign --keys DIR ARGUMENT…", Short: "Sign an image together with its kernel arguments",
		Long: `Combine the kernel, initramfs and kernel arguments into one EFI binary and sign it. The arguments must
specify the cluster, root CA and role, and for workers the addresses to join. runink.signer is added
automatically. Omit runink.node to use the same image on many machines.`,
		Example: "  runink image sign --keys site-keys runink.cluster=prod runink.role=worker runink.join=10.0.0.11:7460 runink.ca=sha256:…",
		RunE: func(c *cobra.Command, args []string) error {
			if o.Keys == "" {
				return missingFlag("sign image", "--keys").WithHint("specify the directory created by `runink image keys`")
			}
			o.KernelArgs = strings.Fields(strings.Join(args, " "))
			s, err := secureboot.Sign(o)
			if err != nil {
				return err
			}
			return emitSigned(c, s, "written to", o.Out)
		},
	}
	c.Flags().StringVar(&o.Keys, "keys", "", "directory with the site's keys")
	c.Flags().StringVar(&o.Image, "image", "build/metal", "directory with the image to sign")
	c.Flags().StringVar(&o.Out, "out", "build/signed", "output directory")
	c.Flags().StringVar(&o.IPXE, "ipxe", "", "directory with a snponly.efi to sign for PXE boot, such as /usr/lib/ipxe")
	c.Flags().StringVar(&o.Replaces, "replaces", "", "version of a newer image from which nodes may roll back to this one")
	return c
}

func newImageVerifyCmd() *cobra.Command {
	var image, pin string
	c := &cobra.Command{
		Use: "verify DIR", Short: "Verify a signed image against your own build", Args: exactArgs(1, "DIR"),
		Long: `Verify a signed image's signatures, check that it contains exactly the image that you built from source,
and show the signed kernel arguments. The command does not require a key or a cluster.`,
		Example: "  runink image verify build/signed --image build/metal",
		RunE: func(c *cobra.Command, args []string) error {
			if pin != "" && !nodecfg.IsPin(pin) {
				return badFingerprint("verify image", "--signer", pin).WithHint("use the fingerprint printed by `runink image keys`")
			}
			s, err := secureboot.Verify(args[0], image, pin)
			if err != nil {
				return err
			}
			return emitSigned(c, s, "same as", image)
		},
	}
	c.Flags().StringVar(&image, "image", "build/metal", "directory with the image that you built")
	c.Flags().StringVar(&pin, "signer", "", "required fingerprint of the manifest key (default: accept any signer and show it)")
	return c
}

func newImageRevokeCmd() *cobra.Command {
	var keys string
	c := &cobra.Command{
		Use: "revoke --keys DIR FILE-or-DIGEST…", Short: "Revoke a signed image so that firmware refuses to boot it", Args: cobra.MinimumNArgs(1),
		Long: `Add EFI binaries to the site's revocation list, dbx.auth in the key directory. This requires KEK.key.

Every image that you sign afterwards includes the list, and a machine that boots such an image writes
the list to its firmware permanently. To apply a revocation, sign a new image and upgrade all nodes to it.

To make the cluster reject the binary immediately, also run: runink node forbid --revoke FILE`,
		Example: "  runink image revoke --keys site-keys old/runink.efi",
		RunE: func(c *cobra.Command, args []string) error {
			const op = "revoke image"
			if keys == "" {
				return errs.E(errs.Invalid, op, "--keys is required").WithHint("specify the directory created by `runink image keys`")
			}
			var digests []string
			for _, arg := range args {
				p, err := upgrade.BootProgram(arg)
				if err != nil {
					return errs.E(errs.Invalid, op, "%w", err).At(arg).WithHint(bootProgramHint)
				}
				digests = append(digests, p.GetDigest())
			}
			all, err := secureboot.Revoke(keys, digests)
			if err != nil {
				return err
			}
			return emitJSON(c, map[string][]string{"revoked": all}, func(w io.Writer) {
				for _, digest := range all {
					row(w, "revoked", digest)
				}
				row(w, "next", "sign a new image and upgrade all nodes to it")
			})
		},
	}
	c.Flags().StringVar(&keys, "keys", "", "directory with the site's keys")
	return c
}

func emitSigned(c *cobra.Command, s *secureboot.Signed, result, dir string) error {
	return emitJSON(c, s, func(w io.Writer) {
		row(w, "id", s.ID)
		row(w, "version", s.Version)
		row(w, "signer", s.Signer)
		row(w, "arguments", s.Cmdline)
		for name, digest := range mapsx.Sorted(s.Programs) {
			row(w, name, digest)
		}
		row(w, result, dir)
	})
}
