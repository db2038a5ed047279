package upgrade

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/image"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/secureboot"
	"github.com/runink/runink/internal/trust/uki"
)

// BootProgram returns the identity of the EFI binary that arg specifies. arg is a digest, an .efi file or the
// directory of a signed image.
func BootProgram(arg string) (*v1.BootProgram, error) {
	if nodecfg.IsPin(arg) {
		return &v1.BootProgram{Digest: arg}, nil
	}
	if uki.IsSignedImageDir(arg) {
		arg = filepath.Join(arg, uki.File)
	}
	content, err := os.ReadFile(arg)
	if err != nil {
		return nil, err
	}
	digest, err := secureboot.Hash(content)
	return &v1.BootProgram{Digest: digest, Name: filepath.Join(filepath.Base(filepath.Dir(arg)), filepath.Base(arg))}, err
}

// allowTargetImage rejects an upgrade to a revoked image. If the image uses attestation, it adds the image to the
// allow-list so that upgraded nodes can rejoin.
func allowTargetImage(ctx context.Context, api *apiclient.Client, target Target) error {
	if target.signed == nil {
		return nil
	}
	p, err := BootProgram(filepath.Join(target.imageDir, uki.File))
	if err != nil {
		return err
	}
	machines := v1.NewMachineServiceClient(api)
	known, err := machines.List(ctx, &v1.ListMachinesRequest{})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(known.GetRevoked(), func(r *v1.BootProgram) bool { return r.GetDigest() == p.GetDigest() }) {
		return errs.E(errs.Denied, opUpgrade, "the image is revoked").WithField("--image").WithHint("sign a newer image")
	}
	if target.signed.Value("attest") != "" {
		_, err = machines.AllowProgram(ctx, &v1.AllowProgramRequest{Digest: p.GetDigest(), Name: p.GetName()})
	}
	return err
}

// checkExtensions rejects an image if it lacks a build of a driver extension that one of the nodes has loaded.
func checkExtensions(ctx context.Context, api v1.SystemServiceClient, dir string, nodes []*v1.Node) error {
	all, err := api.ListExtensions(ctx, &v1.ListExtensionsRequest{})
	for _, x := range all.GetExtensions() {
		if !slices.ContainsFunc(nodes, func(n *v1.Node) bool { return x.Loaded[n.GetName()] != "" }) {
			continue
		}
		m, err := image.ReadManifest(dir)
		if err != nil {
			return err
		}
		if kernel := m.Kernel.Release; !slices.ContainsFunc(x.Builds, func(b *v1.SystemVersion) bool { return b.Kernel == kernel }) {
			return errs.E(errs.Conflict, opUpgrade, "extension %s is in use but has no build for kernel %s", x.Name, kernel).
				WithHint("run `runink extension build` with the new --image, and upload the result with `runink extension put`")
		}
	}
	return err
}
