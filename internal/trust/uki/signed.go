package uki

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/trust/signer"
)

// The files in a signed image directory.
const (
	File          = "runink.efi"
	SignatureFile = "runink.sig"  // statement about File, signed with the manifest key
	IPXEFile      = "snponly.efi" // optional
)

// MaxBytes is the size limit for a UKI. A boot disk has space for two.
const MaxBytes = 92 << 20

const opRead = "read the signed image"

// Image is a signed UKI that matches its statement.
type Image struct {
	Info
	Program, Signature []byte
	Statement          signer.Statement
}

// IsSignedImageDir reports whether dir contains a signed image.
func IsSignedImageDir(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, File))
	return err == nil
}

// Load reads and verifies a signed image directory. If pin is empty, any signing key is accepted, so only corruption
// is detected. Errors: NotFound, Denied, Corrupt.
func Load(dir fs.FS, pin string) (_ *Image, err error) {
	img := &Image{}
	if img.Program, err = fs.ReadFile(dir, File); err == nil {
		img.Signature, err = fs.ReadFile(dir, SignatureFile)
	}
	if err != nil {
		return nil, errs.E(errs.NotFound, opRead, "%w", err).WithHint("specify a directory that `runink image sign` created")
	}
	if pin == "" {
		if _, pin, err = signer.Read(img.Signature); err != nil {
			return nil, err
		}
	}
	if img.Statement, err = signer.Verify(pin, img.Signature, signer.Image, Digest(img.Program)); err != nil {
		return nil, err
	}
	if img.Info, err = ReadInfo(bytes.NewReader(img.Program)); err != nil {
		return nil, err
	}
	return img, nil
}

// Parts returns the files that the UKI was assembled from.
func (img *Image) Parts() (Parts, error) {
	r := bytes.NewReader(img.Program)
	manifest, merr := readSection(r, ".inputs")
	kernel, kerr := readSection(r, ".linux")
	initrd, ierr := readSection(r, ".initrd")
	if err := errors.Join(merr, kerr, ierr); err != nil {
		return Parts{}, errs.E(errs.Corrupt, opRead, "%w", err)
	}
	if img.InitramfsBytes < 0 || img.InitramfsBytes > len(initrd) {
		return Parts{}, errs.E(errs.Corrupt, opRead, "the initramfs has only %d of %d bytes", len(initrd), img.InitramfsBytes)
	}
	return Parts{manifest, kernel, initrd[:img.InitramfsBytes]}, nil
}

// Source returns the signed command line as a source of node configuration.
func (i Info) Source() nodecfg.Source {
	return nodecfg.Source{Name: nodecfg.CommandLine, Text: i.Cmdline}
}

// Value returns the signed value of a key such as "role", or "".
func (i Info) Value(key string) string {
	for _, w := range i.Source().Args() {
		if v, ok := strings.CutPrefix(w, nodecfg.Prefix+key+"="); ok {
			return v
		}
	}
	return ""
}

// UnsignedArgs returns the Runink kernel arguments in args that are not on the signed command line. Only these are
// stored alongside a UKI. A stored copy of a signed argument would conflict with a later UKI that changes its value.
func (i Info) UnsignedArgs(args []string) []string {
	signed := i.Source().Args()
	return slicesx.Without(args, func(w string) bool {
		return !strings.HasPrefix(w, nodecfg.Prefix) || slices.Contains(signed, w)
	})
}

// ParseWith parses and validates the signed kernel arguments together with args. The node name may be missing, because
// one UKI serves many machines. In that case the result has an empty name.
func (i Info) ParseWith(args []string) (nodecfg.Config, error) {
	const key = nodecfg.Prefix + "node="
	sources := []nodecfg.Source{i.Source(), {Name: "the additional arguments", Text: strings.Join(args, " ")}}
	if i.Value("node") != "" || slices.ContainsFunc(args, func(w string) bool { return strings.HasPrefix(w, key) }) {
		return nodecfg.ParseSources(sources...)
	}
	cfg, err := nodecfg.ParseSources(append(sources, nodecfg.Source{Text: key + "any"})...)
	cfg.Node = ""
	return cfg, err
}
