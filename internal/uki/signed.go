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
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/signer"
)

// The files in the folder of a signed image.
const (
	File          = "runink.efi"
	SignatureFile = "runink.sig"  // the manifest key's statement about File
	IPXEFile      = "snponly.efi" // optional
)

// MaxBytes bounds a UKI. A boot disk holds two.
const MaxBytes = 92 << 20

const opRead = "read the signed image"

// Image is a signed UKI that matches its statement.
type Image struct {
	Info
	Program, Signature []byte
	Statement          signer.Statement
}

// In reports whether a folder is that of a signed image.
func In(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, File))
	return err == nil
}

// Load reads the folder of a signed image. With an empty pin any key may have signed it, so only damage is found.
// Errors: NotFound, Denied, Corrupt.
func Load(dir fs.FS, pin string) (_ *Image, err error) {
	img := &Image{}
	if img.Program, err = fs.ReadFile(dir, File); err == nil {
		img.Signature, err = fs.ReadFile(dir, SignatureFile)
	}
	if err != nil {
		return nil, errs.E(errs.NotFound, opRead, "%w", err).WithHint("name a folder that `runink image sign` wrote")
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

// Parts returns the files that the UKI was made of.
func (img *Image) Parts() (Parts, error) {
	r := bytes.NewReader(img.Program)
	manifest, merr := readSection(r, ".inputs")
	kernel, kerr := readSection(r, ".linux")
	initrd, ierr := readSection(r, ".initrd")
	if err := errors.Join(merr, kerr, ierr); err != nil {
		return Parts{}, errs.E(errs.Corrupt, opRead, "%w", err)
	}
	if img.InitramfsBytes < 0 || img.InitramfsBytes > len(initrd) {
		return Parts{}, errs.E(errs.Corrupt, opRead, "its initramfs has %d of %d bytes", len(initrd), img.InitramfsBytes)
	}
	return Parts{manifest, kernel, initrd[:img.InitramfsBytes]}, nil
}

// Source is the signed command line, as a node reads it.
func (i Info) Source() nodecfg.Source {
	return nodecfg.Source{Name: nodecfg.CommandLine, Text: i.Cmdline}
}

// Value returns the signed value of a key such as "role", or "".
func (i Info) Value(key string) string {
	for _, w := range i.Source().Words() {
		if v, ok := strings.CutPrefix(w, nodecfg.Prefix+key+"="); ok {
			return v
		}
	}
	return ""
}

// Without returns those of our words that are not signed. Only they are stored beside a UKI, so that the next UKI can
// change the others.
func (i Info) Without(words []string) []string {
	signed := i.Source().Words()
	return slices.DeleteFunc(slices.Clone(words), func(w string) bool {
		return !strings.HasPrefix(w, nodecfg.Prefix) || slices.Contains(signed, w)
	})
}

// With checks the signed words together with further ones. The node's name may be missing, because one UKI serves many
// machines. The result has no name then.
func (i Info) With(words []string) (nodecfg.Config, error) {
	const key = nodecfg.Prefix + "node="
	sources := []nodecfg.Source{i.Source(), {Name: "the further arguments", Text: strings.Join(words, " ")}}
	if i.Value("node") != "" || slices.ContainsFunc(words, func(w string) bool { return strings.HasPrefix(w, key) }) {
		return nodecfg.ParseSources(sources...)
	}
	cfg, err := nodecfg.ParseSources(append(sources, nodecfg.Source{Text: key + "any"})...)
	cfg.Node = ""
	return cfg, err
}
