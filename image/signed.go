package image

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
	"github.com/runink/runink/internal/uki"
)

// signedContents is newContents for a signed image. Its command line is fixed, so the other words go into a file.
func signedContents(o MediaOptions) (*contents, error) {
	img, err := uki.Load(os.DirFS(o.Image), "")
	if err != nil {
		return nil, err
	}
	if err := checkSpelling(o.Words); err != nil {
		return nil, err
	}
	// A token comes with today's control nodes, which need not be those that were signed.
	words := slices.DeleteFunc(img.Without(o.Words), func(w string) bool {
		return img.Value("join") != "" && strings.HasPrefix(w, nodecfg.Prefix+"join=")
	})
	cfg, err := img.With(words)
	if err != nil {
		return nil, errs.Wrap("add to the signed arguments", err)
	}
	return &contents{signed: img, cfg: cfg, cmdline: strings.Join(words, " "), manifest: Manifest{Version: img.ID}}, checkToken(cfg)
}

// signedISO writes an ISO that only UEFI boots. The UKI is on it twice: firmware reads the FAT, and a node that installs
// itself reads the ISO's own file system.
func (c *contents) signedISO(ctx context.Context, out string) error {
	esp := filepath.Join(c.workspace, "efi.img")
	size := int64(len(c.signed.Program)>>20+4) << 20
	if err := c.fat(ctx, esp, size, "RUNINK-EFI", map[string][]byte{nodedisk.EFIProgramOf(c.signed.Arch): c.signed.Program}); err != nil {
		return err
	}
	// A CD cannot state the size of a FAT above 32 MiB. Firmware then takes the rest of the volume, which includes the appended
	// partition only with an offset.
	return c.writeISO(ctx, out, esp, map[string][]byte{
		uki.File: c.signed.Program, uki.SignatureFile: c.signed.Signature, nodedisk.WordsFile: []byte(c.cmdline + "\n"),
	}, "-partition_offset", "16")
}

// BuildSignedConfigDisk writes a config disk with those of o.Words that the signed image in o.Image lacks.
func BuildSignedConfigDisk(ctx context.Context, o MediaOptions) error {
	c, err := signedContents(o)
	if err != nil {
		return err
	}
	return writeConfigDisk(ctx, o.Out, strings.Fields(c.cmdline))
}
