package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/image"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/trust/signer"
	"github.com/runink/runink/slice/rootfs/pack"
)

// File names in the directory of a built extension.
const (
	extensionFile   = "extension.img"
	extensionRecord = "extension.json" // a PutExtensionRequest
)

func newExtensionBuildCmd() *cobra.Command {
	var o image.ExtensionOptions
	var out string
	c := &cobra.Command{
		Use: "build RECIPE", Short: "Build an extension for an image's kernel", Args: exactArgs(1, "RECIPE"),
		Long: `Build kernel modules and package them with their firmware and libraries. RECIPE is rdma, soft-roce,
omni-path, nvidia, amd, lustre or your own recipe file. The command requires Debian 12 with squashfs-tools, plus gcc and make
for compiling. It downloads the kernel and its headers with apt but does not install anything.`,
		Example: "  runink extension build rdma --out rdma\n  runink extension build nvidia --source NVIDIA-Linux --keys keys --out nvidia",
		RunE: func(c *cobra.Command, args []string) (err error) {
			if out == "" {
				return badUsage(c, "--out is required")
			}
			o.Recipe, o.Output, o.Log = args[0], c.ErrOrStderr(), stderrLog(c)
			if o.Temp, err = os.MkdirTemp("", "runink-extension-"); err != nil {
				return err
			}
			defer func() { err = errors.Join(err, os.RemoveAll(o.Temp)) }()
			x, err := buildExtension(c, o, out)
			if err != nil {
				return err
			}
			return emitf(c, x, "built extension %s for kernel %s; upload it with `runink extension put %s`\n", x.Name, x.Build.Kernel, out)
		},
	}
	f := c.Flags()
	f.StringVar(&o.Image, "image", "build/metal", "`FOLDER` with the image that the nodes boot")
	f.StringVar(&o.Source, "source", "", "source `FOLDER` to compile (default: the recipe file's directory)")
	f.StringVar(&o.Keys, "keys", "", signingKeysHelp)
	f.StringVar(&o.Cache, "cache", "build/cache", "download cache `FOLDER`")
	f.StringVar(&out, "out", "", "output `FOLDER`")
	return withOutputFlag(c)
}

func buildExtension(c *cobra.Command, o image.ExtensionOptions, out string) (*v1.PutExtensionRequest, error) {
	key, err := loadSigningKey(o.Keys)
	if err != nil {
		return nil, err
	}
	x, err := image.BuildExtension(c.Context(), o)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return nil, err
	}
	p, err := pack.Dir(c.Context(), x.Dir, filepath.Join(out, extensionFile))
	if err != nil {
		return nil, err
	}
	v := &v1.SystemVersion{RootHash: p.RootHash, Blocks: p.Blocks, Source: o.Recipe, Kernel: x.Kernel, Devices: x.Devices}
	if v.Digest, err = release.HashFile(p.File); err != nil {
		return nil, err
	}
	if err := signVersion(key, signer.Extension, x.Name, v); err != nil {
		return nil, err
	}
	req := &v1.PutExtensionRequest{Name: x.Name, Build: v}
	record, err := protojson.MarshalOptions{Multiline: true, UseProtoNames: true}.Marshal(req)
	if err != nil {
		return nil, err
	}
	return req, fsx.WriteFileAtomic(filepath.Join(out, extensionRecord), record, 0o644)
}

func readBuiltExtension(dir string) (req *v1.PutExtensionRequest, file string, err error) {
	req, file = &v1.PutExtensionRequest{}, filepath.Join(dir, extensionFile)
	record, err := os.ReadFile(filepath.Join(dir, extensionRecord))
	if err != nil {
		return nil, "", err
	}
	if err := protojson.Unmarshal(record, req); err != nil {
		return nil, "", fmt.Errorf("%s: %w", extensionRecord, err)
	}
	digest, err := release.HashFile(file)
	if err == nil && digest != req.Build.GetDigest() {
		err = fmt.Errorf("%s has changed since it was built", file)
	}
	return req, file, err
}
