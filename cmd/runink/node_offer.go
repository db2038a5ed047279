package main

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
	"github.com/runink/runink/cmd/runink/nodecmd"
	"github.com/runink/runink/image"
	"github.com/runink/runink/internal/arch"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
	"github.com/runink/runink/internal/release"
	"github.com/runink/runink/internal/uki"
)

// offer is what nodes are to run.
type offer struct {
	names, files []string // of the archive
	programs     release.Programs
	others       map[string]string // digests of the release's other programs, by name; a host gets those that it has
	image        bool
	signed       *uki.Info // of a signed image
	digest       string    // of runink, or the version of the image
	system       string    // linux/amd64
	version      string
	stateVersion uint32
}

// offered asks the program at binary ("" is this one) what it is.
func offered(ctx context.Context, binary string) (offer, error) {
	p, err := nodecmd.ProgramsOf(binary, "")
	if err != nil {
		return offer{}, errs.E(errs.KindOf(err), opUpgrade, "%w", err).WithField("--binary").WithHint("%s", errs.HintOf(err))
	}
	for _, f := range p.Files() {
		if _, err := os.Stat(f); err != nil {
			return offer{}, errs.E(errs.NotFound, opUpgrade, "%w", err).WithField("--binary").
				WithHint("runink-engine and runink-engine-net belong beside runink, as a package or `make build` leaves them")
		}
	}
	var v versions
	if binary == "" {
		if v, err = thisProgram(nodecfg.ImageFile); err != nil {
			return offer{}, err
		}
	} else {
		out, err := exec.CommandContext(ctx, p.Runink, "version", "--client", "-o", "json").Output()
		if err == nil {
			err = json.Unmarshal(out, &v)
		}
		if err == nil && v.Program == "" {
			err = errors.New("it names no program")
		}
		if err != nil {
			return offer{}, errs.E(errs.Invalid, opUpgrade, "%s does not say its version here: %w", p.Runink, err).WithField("--binary").
				WithHint("it is the runink of a release, for the kind of machine where this is typed")
		}
	}
	others, err := p.HashOthers()
	if err != nil {
		return offer{}, err
	}
	return offer{
		programs: p, others: others, names: p.Names(), files: p.Files(), digest: v.Program, system: v.System, version: v.Version,
		stateVersion: uint32(max(v.StateVersion, 1)), // the first release does not say it
	}, nil
}

// offeredImage reads a metal image's folder.
func offeredImage(dir string) (offer, error) {
	if uki.In(dir) {
		return offeredSigned(dir)
	}
	version, state, err := nodedisk.ReadImage(os.DirFS(dir))
	if err != nil {
		return offer{}, errs.E(errs.KindOf(err), opUpgrade, "%w", err).WithField("--image").WithHint("give the folder of a metal image: make metal")
	}
	if m, err := image.ReadManifest(dir); err != nil {
		return offer{}, err
	} else if err := m.BootsUnsigned(); err != nil {
		return offer{}, errs.Wrap(opUpgrade, err)
	}
	if state < sinceUpgrades { // it would neither go back nor let the node go back
		return offer{}, errs.E(errs.Invalid, opUpgrade, "the image is of a release that cannot go back by itself").WithField("--image").WithHint("take an image of the cluster's release or a later one")
	}
	o := offer{image: true, system: "linux/" + arch.AMD64, names: release.ImageNames(), digest: version, version: "image", stateVersion: uint32(state)}
	for _, n := range o.names {
		o.files = append(o.files, filepath.Join(dir, n))
	}
	return o, nil
}

func offeredSigned(dir string) (offer, error) {
	img, err := uki.Load(os.DirFS(dir), "")
	if err != nil {
		return offer{}, errs.Wrap(opUpgrade, err)
	}
	o := offer{image: true, signed: &img.Info, system: "linux/" + img.Arch, names: release.SignedNames(), digest: img.ID, version: "signed image", stateVersion: uint32(img.StateVersion)}
	for _, n := range o.names {
		o.files = append(o.files, filepath.Join(dir, n))
	}
	return o, nil
}

func (o offer) forOtherSystem(n *v1.Node) bool {
	system := n.GetProgram().GetSystem()
	return system != "" && system != o.system
}

// signedForOthers says why the arguments of a signed image rule a node out, or returns "".
func (o offer) signedForOthers(n *v1.Node) string {
	if o.signed == nil {
		return ""
	}
	for _, own := range [][2]string{{"role", n.GetRole()}, {"node", n.GetName()}} {
		if v := o.signed.Value(own[0]); v != "" && v != own[1] {
			return "the image is signed for " + own[0] + " " + v + ": sign one for " + own[1]
		}
	}
	return ""
}

// name is what people are told of it: builds of a checkout have no version of their own.
func (o offer) name() string { return o.version + " (" + shortDigest(o.digest) + ")" }

func shortDigest(d string) string { return d[:min(len(d), len("sha256:")+12)] }

func uploadRelease(ctx context.Context, u *uploader, o offer) (_ string, err error) {
	f, err := os.CreateTemp("", "runink-release-")
	if err != nil {
		return "", errs.E(errs.Exhausted, opUpgrade, "%w", err).WithHint("set TMPDIR to a folder that can be written")
	}
	defer func() { err = errors.Join(err, os.Remove(f.Name())) }()
	if err := errors.Join(release.Pack(f, o.names, o.files), f.Close()); err != nil {
		return "", err
	}
	digest, _, err := u.file(ctx, "release", f.Name())
	return digest, err
}

// outdated names the other programs of a node that differ from the offered ones.
func (o offer) outdated(n *v1.Node) []string {
	has := n.GetProgram().GetOthers()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(has)), func(name string) bool { return o.others[name] == "" || o.others[name] == has[name] })
}

// lacks names the other programs of a node that are not on offer.
func (o offer) lacks(n *v1.Node) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.GetProgram().GetOthers())), func(name string) bool { return o.others[name] != "" })
}

// with returns the offer whose archive also has these other programs.
func (o offer) with(others []string) offer {
	if len(others) > 0 {
		o.programs.Others = others
		o.names, o.files = o.programs.Names(), o.programs.Files()
	}
	return o
}
