package bootdisk

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/trust/signer"
	"github.com/runink/runink/internal/trust/uki"
)

// Stage writes the image from an archive alongside the disk's current image, and arranges for the next reboot to
// start it once. The caller must then reboot the machine gracefully. Errors: Denied if cfg.Signer does not allow the
// image.
func Stage(ctx context.Context, dev, id string, archive io.Reader, cfg nodecfg.Config) error {
	running, err := nodecfg.LoadImage(nodecfg.ImageFile)
	if err != nil {
		return err
	}
	_, mustBeSigned, err := bootsSigned(dev)
	if err != nil {
		return err
	}
	img, parts, err := unpackImage(archive, nodecfg.RunDir, cfg.Signer, running)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	u, err := newUpgrade(id)
	if err != nil {
		return err
	}
	switch {
	case img == nil && mustBeSigned:
		return signer.Unsigned(signer.Image)
	case img == nil:
		return stageForGRUB(ctx, dev, u, nodedisk.ImageFiles(parts))
	case mustBeSigned:
		return withSignedDisk(dev, func(d signedDisk) error { return d.stage(u, img, cfg) })
	}
	if parts, err = img.Parts(); err != nil {
		return err
	}
	files := nodedisk.ImageFiles(parts)
	files[idFile] = []byte(img.ID)
	return stageForGRUB(ctx, dev, u, files)
}

// StagePrevious is like Stage for the image in the inactive slot of a disk that boots through GRUB. It checks no
// signature. Errors: NotFound if that image does not have the given version.
func StagePrevious(ctx context.Context, dev, id, version string) error {
	u, err := newUpgrade(id)
	if err != nil {
		return err
	}
	return withMounted(dev, func(root string) error {
		current, cmdline, err := nodedisk.ReadMenu(root)
		if err != nil {
			return err
		}
		u.Slot = nodedisk.OtherSlot(current)
		if u.Image, _, err = nodedisk.ReadImage(os.DirFS(filepath.Join(root, u.Slot, nodedisk.BootDir))); err != nil {
			return err
		}
		if u.Image != version {
			return errs.E(errs.NotFound, "return to the previous image", "the disk no longer has image %s", version).WithHint("install it with `runink node upgrade --image`")
		}
		return u.loadSlot(ctx, root, cmdline)
	})
}

func newUpgrade(id string) (Upgrade, error) {
	health, err := nodecfg.ReadStatus(nodecfg.StatusDir, nodecfg.HealthStatus)
	if err != nil && !errors.Is(err, errs.NotFound) {
		return Upgrade{}, err
	}
	return Upgrade{ID: id, Unhealthy: health.State == nodecfg.StateFailed}, nil
}

// unpackImage unpacks an archive under tmp and verifies it. It returns either a signed image or the parts of an
// unsigned one.
func unpackImage(archive io.Reader, tmp, pin string, running nodecfg.ImageInfo) (img *uki.Image, parts uki.Parts, err error) {
	dir, err := os.MkdirTemp(tmp, "image-")
	if err != nil {
		return nil, parts, errs.Wrap("unpack the image", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	files := map[string]string{}
	for _, name := range slices.Concat(release.ImageNames(), release.SignedNames()) {
		files[name] = filepath.Join(dir, name)
	}
	if _, err := release.Unpack(archive, nil, nil, files); err != nil {
		return nil, parts, err
	}
	switch {
	case uki.IsSignedImageDir(dir):
		if img, err = uki.Load(os.DirFS(dir), pin); err == nil && pin != "" {
			err = img.Statement.MayReplace(running.Version, running.Time.Unix())
		}
	case pin != "":
		err = signer.Unsigned(signer.Image)
	default:
		parts, err = nodedisk.ReadImageParts(os.DirFS(dir))
	}
	return img, parts, err
}
