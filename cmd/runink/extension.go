package main

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/internal/slurm/job/notation"
	"github.com/runink/runink/internal/units"
)

func newExtensionCmd() *cobra.Command {
	list := withOutputFlag(&cobra.Command{
		Use: "list", Short: "List extensions and the nodes that have loaded them", Args: cobra.NoArgs, Example: "  runink extension list",
		RunE: replyPrinter(v1.NewSystemServiceClient, v1.SystemServiceClient.ListExtensions, &v1.ListExtensionsRequest{},
			func(w io.Writer, all *v1.ListExtensionsResponse) { printExtensions(w, all.Extensions) }),
	})
	var kernel string
	remove := &cobra.Command{
		Use: "delete EXTENSION", Short: "Delete an extension (nodes keep it until they reboot)", Args: exactArgs(1, "EXTENSION"), Example: "  runink extension delete rdma",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewSystemServiceClient(c).DeleteExtension, &v1.DeleteExtensionRequest{Name: c.args[0], Kernel: kernel})
		}),
	}
	remove.Flags().StringVar(&kernel, "kernel", "", "delete only the build for this kernel `RELEASE`")
	return clientGroup(&cobra.Command{Use: "extension", Short: "Manage driver extensions for nodes that boot the image", Example: "  runink extension build rdma --out rdma\n  runink extension put rdma"}, newExtensionBuildCmd(), newExtensionPutCmd(), list, remove)
}

func printExtensions(w io.Writer, all []*v1.Extension) {
	row(w, "NAME", "KERNEL", "VERSION", "SIZE", "SIGNED", "FOR", "LOADED ON")
	for _, x := range all {
		nodes := map[string][]string{}
		for node, digest := range mapsx.Sorted(x.Loaded) {
			nodes[digest] = append(nodes[digest], node)
		}
		for _, b := range x.Builds {
			row(w, x.Name, b.Kernel, versionText(b), units.Size(b.Size), len(b.Signature) > 0, cmp.Or(x.Selector, "matching devices"), notation.CompressHosts(nodes[b.Digest]))
			delete(nodes, b.Digest)
		}
		for digest, names := range mapsx.Sorted(nodes) {
			row(w, x.Name, "", versionText(&v1.SystemVersion{Digest: digest}), "", "", "until reboot", notation.CompressHosts(names))
		}
	}
}

func newExtensionPutCmd() *cobra.Command {
	var selector string
	c := &cobra.Command{
		Use: "put DIR", Short: "Upload a built extension to the cluster", Args: exactArgs(1, "DIR"),
		Long: `Upload the output of "runink extension build", replacing any existing build for the same kernel. The
extension is loaded on nodes that have a matching device or, with --nodes-with, on nodes that have the
label. A node that has already loaded another build keeps that build until it reboots.`,
		Example: "  runink extension put rdma\n  runink extension put nvidia --nodes-with gpu",
		RunE: withAPI(func(c *clusterCmd) error {
			req, file, err := readBuiltExtension(c.args[0])
			if err != nil {
				return badInput(c, "%w", err).WithHint("copy the directory again, or recreate it with `runink extension build`")
			}
			if c.Flags().Changed("nodes-with") {
				req.Selector = &selector
			}
			if _, _, err := newUploader(c.Client, system.Owner, c.ErrOrStderr()).file(c.Context(), req.Name, file); err != nil {
				return err
			}
			return emitReply(c, v1.NewSystemServiceClient(c).PutExtension, req, func(w io.Writer, x *v1.Extension) {
				fmt.Fprintf(w, "stored extension %s version %s for kernel %s; run `runink extension list` to see where it is loaded\n", x.Name, versionText(req.Build), req.Build.Kernel)
			})
		}),
	}
	c.Flags().StringVar(&selector, "nodes-with", "", "node `LABEL` (KEY or KEY=VALUE), or empty to select nodes by device (default: unchanged)")
	return withOutputFlag(c)
}
