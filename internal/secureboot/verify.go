package secureboot

import (
	"bytes"
	"crypto/x509"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/internal/efi"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/signer"
	"github.com/runink/runink/internal/uki"
)

const opVerify = "verify image"

// Verify checks both signatures of the signed image in dir, and that it is the image in the folder rebuilt, with nothing
// added but arguments and certificates. An empty pin stands for the image's own runink.signer.
func Verify(dir, rebuilt, pin string) (*Signed, error) {
	img, err := uki.Load(os.DirFS(dir), pin)
	if err != nil {
		return nil, err
	}
	out := describe(img.Info)
	if _, err := signer.Verify(out.Signer, img.Signature, signer.Image, img.Statement.Digest); err != nil {
		return nil, err
	}
	if err := checkFirmwareSignature(img.Program, img.Info); err != nil {
		return nil, err
	}
	stub, parts, err := readImage(rebuilt)
	if err != nil {
		return nil, err
	}
	again, _, err := uki.Assemble(stub, parts, img.Cmdline, img.Enrolment)
	if err != nil {
		return nil, err
	}
	want, werr := Hash(again)
	got, gerr := Hash(img.Program)
	if err := errors.Join(werr, gerr); err != nil {
		return nil, err
	}
	if got != want {
		what, err := difference(img, parts)
		if err != nil {
			return nil, err
		}
		return nil, errs.E(errs.Conflict, opVerify, "%s is not made of the image in %s: they differ in %s", dir, rebuilt, what).
			WithHint("build the same commit with the same version of Go and level of zstd")
	}
	out.Programs[uki.File] = got
	return out, nil
}

func checkFirmwareSignature(program []byte, img uki.Info) error {
	_, list, err := efi.SplitSigned(img.Enrolment["db"])
	if err != nil {
		return err
	}
	// Exactly one certificate follows the header of the list and its owner.
	cert, err := x509.ParseCertificate(list[min(28+16, len(list)):])
	if err != nil {
		return err
	}
	p, err := parse(program)
	if err != nil {
		return err
	}
	if ok, err := p.Verify(cert); !ok || err != nil {
		return errs.E(errs.Denied, opVerify, "it is not signed by the key db that it enrols: %w", err).WithHint("sign it with the files of one `runink image keys`")
	}
	return nil
}

// difference names what a person should look at first.
func difference(img *uki.Image, rebuilt uki.Parts) (string, error) {
	signed, err := img.Parts()
	if err != nil {
		return "", err
	}
	theirs, terr := inputs(signed.Manifest)
	ours, oerr := inputs(rebuilt.Manifest)
	if err := errors.Join(terr, oerr); err != nil {
		return "", err
	}
	maps.DeleteFunc(theirs, func(name, digest string) bool { return ours[name] == digest })
	switch names := slices.Sorted(maps.Keys(theirs)); {
	case !bytes.Equal(signed.Kernel, rebuilt.Kernel):
		return "the kernel", nil
	case len(names) > 0:
		return strings.Join(names[:min(len(names), 5)], ", "), nil
	case !bytes.Equal(signed.Initramfs, rebuilt.Initramfs):
		return "the initramfs", nil
	}
	return "the manifest, the stub or further sections", nil
}
