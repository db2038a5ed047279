package upgrade

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/image"
	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/arch"
	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/trust/uki"
)

// Target is the release that nodes are being upgraded to.
type Target struct {
	// Netboot says that the boot servers and media already have the image, so the nodes that use them are rebooted.
	Netboot bool

	names, files  []string // archive entry names and their local paths
	programs      release.Programs
	extraBinaries map[string]string // digests of the release's binaries except runink, by name; a host receives only those that are already installed on it
	isImage       bool
	imageDir      string
	signed        *uki.Info // set for a signed image
	digest        string    // digest of runink, or the image version
	platform      string    // such as linux/amd64
	version       string
	stateVersion  uint32
}

// build holds the fields of `runink version -o json` that identify a release.
type build struct {
	Version      string `json:"version"`
	System       string `json:"system"`
	Program      string `json:"program"`
	StateVersion uint16 `json:"state_version"`
}

// thisBuild describes the running binary.
func thisBuild() (build, error) {
	b := buildinfo.Read()
	digest, err := buildinfo.Digest()
	return build{Version: b.Version, System: b.OS + "/" + b.Arch, Program: digest, StateVersion: barn.StateVersion}, err
}

// FromBinary returns the target for the runink binary at the given path, which it runs to get the version. An empty
// path means the running binary.
func FromBinary(ctx context.Context, binary string) (Target, error) {
	p, err := release.ProgramsOf(binary, "")
	if err != nil {
		return Target{}, errs.E(errs.KindOf(err), opUpgrade, "%w", err).WithField("--binary").WithHint("%s", errs.HintOf(err))
	}
	for _, f := range p.Files() {
		if _, err := os.Stat(f); err != nil {
			return Target{}, errs.E(errs.NotFound, opUpgrade, "%w", err).WithField("--binary").
				WithHint("put runink-engine and runink-engine-net in the same directory as runink, as a package or `make build` does")
		}
	}
	var v build
	if binary == "" {
		if v, err = thisBuild(); err != nil {
			return Target{}, err
		}
	} else {
		out, err := exec.CommandContext(ctx, p.Runink, "version", "--client", "-o", "json").Output()
		if err == nil {
			err = json.Unmarshal(out, &v)
		}
		if err == nil && v.Program == "" {
			err = errors.New("the output has no program digest")
		}
		if err != nil {
			return Target{}, errs.E(errs.Invalid, opUpgrade, "cannot get the version of %s on this machine: %w", p.Runink, err).WithField("--binary").
				WithHint("specify the runink binary of a release that is built for this machine's platform")
		}
	}
	extraBinaries, err := p.HashOptional()
	if err != nil {
		return Target{}, err
	}
	return Target{
		programs: p, extraBinaries: extraBinaries, names: p.Names(), files: p.Files(), digest: v.Program, platform: v.System, version: v.Version,
		stateVersion: uint32(v.StateVersion),
	}, nil
}

// FromImage reads a metal image directory.
func FromImage(dir string) (Target, error) {
	if uki.IsSignedImageDir(dir) {
		return fromSignedImage(dir)
	}
	version, stateVersion, err := nodedisk.ReadImage(os.DirFS(dir))
	if err != nil {
		return Target{}, errs.E(errs.KindOf(err), opUpgrade, "%w", err).WithField("--image").WithHint("specify the directory of a metal image, as created by `make metal`")
	}
	if m, err := image.ReadManifest(dir); err != nil {
		return Target{}, err
	} else if err := m.CheckBootableUnsigned(); err != nil {
		return Target{}, errs.Wrap(opUpgrade, err)
	}
	target := Target{isImage: true, imageDir: dir, platform: "linux/" + arch.AMD64, names: release.ImageNames(), digest: version, version: "image", stateVersion: uint32(stateVersion)}
	for _, n := range target.names {
		target.files = append(target.files, filepath.Join(dir, n))
	}
	return target, nil
}

func fromSignedImage(dir string) (Target, error) {
	img, err := uki.Load(os.DirFS(dir), "")
	if err != nil {
		return Target{}, errs.Wrap(opUpgrade, err)
	}
	target := Target{isImage: true, imageDir: dir, signed: &img.Info, platform: "linux/" + img.Arch, names: release.SignedNames(), digest: img.ID, version: "signed image", stateVersion: uint32(img.StateVersion)}
	for _, n := range target.names {
		target.files = append(target.files, filepath.Join(dir, n))
	}
	return target, nil
}

// message describes the target to package rollout, without an archive.
func (t Target) message() *v1.RolloutTarget {
	return &v1.RolloutTarget{
		Digest: t.digest, Version: t.version, System: t.platform, Image: t.isImage, Others: maps.Clone(t.extraBinaries), StateVersion: t.stateVersion,
		Netboot: t.Netboot, Signed: t.signed != nil,
	}
}

// signedArgsMismatch returns a message if the image was signed with kernel arguments for a different role or node
// name than n's. Otherwise it returns "".
func (t Target) signedArgsMismatch(n *v1.Node) string {
	if t.signed == nil {
		return ""
	}
	for _, nodeArg := range [][2]string{{"role", n.GetRole()}, {"node", n.GetName()}} {
		if v := t.signed.Value(nodeArg[0]); v != "" && v != nodeArg[1] {
			return "the image is signed for " + nodeArg[0] + " " + v + ": sign another image for " + nodeArg[1]
		}
	}
	return ""
}

// name returns the target's display name. It includes the digest, because builds from a checkout have no distinct
// version.
func (t Target) name() string { return t.version + " (" + ShortDigest(t.digest) + ")" }

// ShortDigest abbreviates a digest for display.
func ShortDigest(d string) string { return d[:min(len(d), len("sha256:")+12)] }

func uploadRelease(ctx context.Context, upload func(context.Context, string) (string, error), target Target) (_ string, err error) {
	f, err := os.CreateTemp("", "runink-release-")
	if err != nil {
		return "", errs.E(errs.Exhausted, opUpgrade, "%w", err).WithHint("set TMPDIR to a writable directory")
	}
	defer func() { err = errors.Join(err, os.Remove(f.Name())) }()
	if err := errors.Join(release.Pack(f, target.names, target.files), f.Close()); err != nil {
		return "", err
	}
	return upload(ctx, f.Name())
}

// missingBinaries returns the names of the node's extra binaries that the target does not include.
func (t Target) missingBinaries(n *v1.Node) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.GetProgram().GetOthers())), func(name string) bool { return t.extraBinaries[name] != "" })
}

// withBinaries returns a copy of the target whose archive also includes the given extra binaries.
func (t Target) withBinaries(extraBinaries []string) Target {
	if len(extraBinaries) > 0 {
		t.programs.Optional = extraBinaries
		t.names, t.files = t.programs.Names(), t.programs.Files()
	}
	return t
}
