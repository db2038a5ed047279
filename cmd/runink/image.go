package main

import (
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/secureboot"
)

func newImageCmd() *cobra.Command {
	keys := newImageKeysCmd()
	c := &cobra.Command{Use: "image", Short: "Sign the image of nodes for Secure Boot", Example: keys.Example}
	for _, verb := range []*cobra.Command{keys, newImageSignCmd(), newImageVerifyCmd(), newImageRevokeCmd()} {
		addOutputFlag(verb)
		c.AddCommand(verb)
	}
	return c
}

func newImageKeysCmd() *cobra.Command {
	var site string
	c := &cobra.Command{
		Use: "keys DIR", Short: "Make the keys with which a site signs what its nodes run", Args: exactArgs(1, "DIR"),
		Long: `Make the firmware's keys PK, KEK and db, and the manifest key, in a new folder. Keep the folder
secret, and make a backup. Signing does not need PK.key and KEK.key.`,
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
	c.Flags().StringVar(&site, "site", "Runink", "name of the certificates in the firmware's menu")
	return c
}

func newImageSignCmd() *cobra.Command {
	var o secureboot.SignOptions
	c := &cobra.Command{
		Use: "sign --keys DIR ARGUMENT…", Short: "Sign an image together with its kernel arguments",
		Long: `Put kernel, initramfs and kernel arguments into one EFI program, and sign it. The arguments must
name cluster, root and role, and for workers the addresses to join at. runink.signer is added.
Leave out runink.node to use the image for many machines.`,
		Example: "  runink image sign --keys site-keys runink.cluster=prod runink.role=worker runink.join=10.0.0.11:7460 runink.ca=sha256:…",
		RunE: func(c *cobra.Command, args []string) error {
			if o.Keys == "" {
				return errs.E(errs.Invalid, "sign image", "it is missing").WithField("--keys").WithHint("name the folder that `runink image keys` wrote")
			}
			o.Words = strings.Fields(strings.Join(args, " "))
			s, err := secureboot.Sign(o)
			if err != nil {
				return err
			}
			return emitSigned(c, s, "written to", o.Out)
		},
	}
	c.Flags().StringVar(&o.Keys, "keys", "", "folder of the site's keys")
	c.Flags().StringVar(&o.Image, "image", "build/metal", "folder of the image")
	c.Flags().StringVar(&o.Out, "out", "build/signed", "folder to write")
	c.Flags().StringVar(&o.IPXE, "ipxe", "", "for machines that boot by PXE, also sign the snponly.efi of this folder, such as /usr/lib/ipxe")
	c.Flags().StringVar(&o.Replaces, "replaces", "", "version of a newer image from which nodes may go back to this one")
	return c
}

func newImageVerifyCmd() *cobra.Command {
	var image, pin string
	c := &cobra.Command{
		Use: "verify DIR", Short: "Compare a signed image with one that you built", Args: exactArgs(1, "DIR"),
		Long: `Check the signatures of a signed image, and that it holds exactly the image that you built from the
source. Show the kernel arguments that were signed with it. This needs no key and no cluster.`,
		Example: "  runink image verify build/signed --image build/metal",
		RunE: func(c *cobra.Command, args []string) error {
			if pin != "" && !nodecfg.IsPin(pin) {
				return errs.E(errs.Invalid, "verify image", "%q is not sha256: and 64 hexadecimal digits", pin).WithField("--signer").WithHint("`runink image keys` printed it")
			}
			s, err := secureboot.Verify(args[0], image, pin)
			if err != nil {
				return err
			}
			return emitSigned(c, s, "same as", image)
		},
	}
	c.Flags().StringVar(&image, "image", "build/metal", "folder of the image that you built")
	c.Flags().StringVar(&pin, "signer", "", "fingerprint of the manifest key that must have signed; default: any, and it is shown")
	return c
}

func newImageRevokeCmd() *cobra.Command {
	var keys string
	c := &cobra.Command{
		Use: "revoke --keys DIR FILE-or-DIGEST…", Short: "Have the firmware of your machines refuse a signed image", Args: cobra.MinimumNArgs(1),
		Long: `Add EFI programs to the site's revocations, which are dbx.auth in the folder of keys. This needs KEK.key.
Every image that you sign afterwards carries the revocations, and a machine that boots it writes
them to its firmware, for good. So sign a new image next, and upgrade all nodes to it.

To have the cluster refuse the program at once, also type: runink node forbid --revoke FILE`,
		Example: "  runink image revoke --keys site-keys old/runink.efi",
		RunE: func(c *cobra.Command, args []string) error {
			const op = "revoke image"
			if keys == "" {
				return errs.E(errs.Invalid, op, "--keys is required").WithHint("name the folder that `runink image keys` wrote")
			}
			var digests []string
			for _, arg := range args {
				p, err := bootProgram(arg)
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
				row(w, "next", "sign a new image, and upgrade all nodes to it")
			})
		},
	}
	c.Flags().StringVar(&keys, "keys", "", "folder of the site's keys")
	return c
}

func emitSigned(c *cobra.Command, s *secureboot.Signed, result, dir string) error {
	return emitJSON(c, s, func(w io.Writer) {
		row(w, "id", s.ID)
		row(w, "version", s.Version)
		row(w, "signer", s.Signer)
		row(w, "arguments", s.Cmdline)
		for _, name := range slices.Sorted(maps.Keys(s.Programs)) {
			row(w, name, s.Programs[name])
		}
		row(w, result, dir)
	})
}
