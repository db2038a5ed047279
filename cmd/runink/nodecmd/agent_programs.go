package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/init/bootdisk"
	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/release"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/uki"
)

// hostPrograms implements restart.Programs for the binaries of an ordinary host.
type hostPrograms struct {
	replacer  *host.Replacer
	log       *slog.Logger
	locateErr error // set if the binaries could not be located

	identified  chan struct{} // closed when identity may be read
	identity    *v1.Program   // the part of the state that is constant while this process runs
	identifyCtx context.Context
}

// identifyTimeout is how long the first session waits for the binary's digest. If hashing takes longer, the digest
// is reported to the leader in a later session, so that the node is not held up.
const identifyTimeout = 2 * time.Second

func newHostPrograms(ctx context.Context, engine string, timeScale retry.Scale, log *slog.Logger) (_ *hostPrograms, cancel func()) {
	p, err := release.ProgramsOf("", engine)
	identifyCtx, cancel := context.WithTimeout(ctx, identifyTimeout)
	return &hostPrograms{replacer: newReplacer(timeScale, p, log), log: log, locateErr: err, identified: make(chan struct{}), identifyCtx: identifyCtx}, cancel
}

// identify computes the digests that State reports. It returns as soon as ctx is done, because an agent that is slow
// to stop causes its node to lose its lease.
func (h *hostPrograms) identify(ctx context.Context) {
	go h.hash(ctx)
	select {
	case <-h.identified:
	case <-ctx.Done():
	}
}

func (h *hostPrograms) hash(ctx context.Context) {
	defer close(h.identified)
	info := buildinfo.Read()
	digest, err := buildinfo.Digest()
	h.identity = &v1.Program{Digest: digest, System: info.OS + "/" + info.Arch, Reverts: true}
	_, unitErr := os.Stat(filepath.Join(h.replacer.Systemd.Dir, host.AgentUnit))
	h.identity.Reboots = unitErr == nil // an agent that was started by hand would not return
	if err = errors.Join(h.locateErr, err); err == nil {
		h.identity.Others, err = h.replacer.Programs.HashOptional()
	}
	if err != nil {
		h.identity.Fixed = err.Error()
	} else {
		h.identity.Fixed = host.NotUpgradableReason(ctx, h.replacer.Programs)
	}
}

// State implements restart.Programs.
func (h *hostPrograms) State() *v1.Program {
	select {
	case <-h.identified:
	case <-h.identifyCtx.Done():
	}
	out := &v1.Program{Fixed: "the agent has just started and is still hashing its binary: try again in a moment"}
	select {
	case <-h.identified:
		out = proto.CloneOf(h.identity)
	default:
	}
	u, err := h.replacer.Read()
	switch {
	case err == nil && u.Phase == host.PhaseFailed:
		out.Failed, out.Failure = u.ID, u.Failure
	case err == nil:
		out.Upgrading = u.ID
	case errs.KindOf(err) != errs.NotFound:
		h.log.Warn("cannot read the result of the last upgrade", "err", err)
	}
	return out
}

// Replace implements restart.Programs.
func (h *hostPrograms) Replace(ctx context.Context, id string, archive io.Reader) error {
	return h.install(ctx, id, func() (release.Programs, error) { return h.replacer.Stage(ctx, archive) })
}

// Revert implements restart.Programs.
func (h *hostPrograms) Revert(ctx context.Context, id, digest string) error {
	return h.install(ctx, id, func() (release.Programs, error) { return h.replacer.StagePrevious(digest) })
}

// Reboot implements restart.Programs.
func (h *hostPrograms) Reboot(ctx context.Context) error {
	return h.replacer.Systemd.Run(ctx, "reboot")
}

func (h *hostPrograms) install(ctx context.Context, id string, stage func() (release.Programs, error)) error {
	if reason := host.NotUpgradableReason(ctx, h.replacer.Programs); reason != "" { // a package may have been installed since this process started
		return errs.E(errs.Conflict, "replace binaries", "%s", reason)
	}
	staged, err := stage()
	if err != nil {
		return err
	}
	return h.replacer.Begin(ctx, id, staged)
}

// bootedImage implements restart.Programs for a node that boots the image.
type bootedImage struct {
	cfg      nodecfg.Config
	dev      string      // the device that holds the images
	identity *v1.Program // the part of the state that is constant
	log      *slog.Logger

	mu        sync.Mutex
	version   string // "" if it must be read again
	readError string // why the version cannot be read; cached, because the agent restarts its session whenever the reported state changes
}

func newBootedImage(cfg nodecfg.Config, running string, log *slog.Logger) *bootedImage {
	info := buildinfo.Read()
	b := &bootedImage{cfg: cfg, log: log, identity: &v1.Program{System: info.OS + "/" + info.Arch, Image: true}}
	if err := b.identify(running); err != nil {
		b.identity.Fixed = err.Error()
	}
	return b
}

// returnsAfterReboot reports whether the node keeps its key, or is a worker that can get a new one unattended.
func returnsAfterReboot(cfg nodecfg.Config) (bool, error) {
	if diskless, err := isDiskless(nodecfg.NodeDir); err != nil || !diskless {
		return err == nil, err
	}
	cmdline, err := os.ReadFile("/proc/cmdline")
	if err != nil {
		return false, err
	}
	origin, err := netboot.ParseOrigin(string(cmdline))
	return !cfg.Role.Control() && (cfg.Attest || origin != nil), err
}

// identify finds out how the node can restart. running is the version of the running image.
func (b *bootedImage) identify(running string) (err error) {
	p := b.identity
	if p.Reboots, err = returnsAfterReboot(b.cfg); err != nil {
		return err
	}
	signed, err := uki.Booted()
	if err != nil {
		return err
	}
	b.dev, err = bootdisk.Find("/sys/class/block", "/proc/self/mounts")
	if !errors.Is(err, errs.NotFound) {
		p.Reverts = signed == nil && b.cfg.Signer == "" // only a signature may authorize a downgrade
		return err
	}
	p.Netboot = true
	p.Fixed = "the node boots from the network or removable media: replace the image there, and add --netboot (see docs/operate/upgrade.md)"
	p.Digest = running
	if signed != nil {
		p.Digest = signed.ID
	}
	return nil
}

// State implements restart.Programs.
func (b *bootedImage) State() *v1.Program {
	out := proto.CloneOf(b.identity)
	if out.Fixed != "" {
		return out
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	u, err := bootdisk.Read(nodecfg.UpgradeFile)
	switch {
	case err == nil && u.Failure == "": // PID 1 switches the boot image and then removes the record
		out.Upgrading, b.version = u.ID, ""
		return out
	case err == nil:
		out.Failed, out.Failure = u.ID, u.Failure
	case !errors.Is(err, errs.NotFound):
		b.log.Warn("cannot read the result of the last upgrade", "err", err)
	}
	if b.version == "" && b.readError == "" {
		if b.version, err = bootdisk.Version(b.dev); err != nil {
			b.readError = err.Error()
		}
	}
	out.Digest, out.Fixed = b.version, b.readError
	return out
}

// Replace implements restart.Programs.
func (b *bootedImage) Replace(ctx context.Context, id string, archive io.Reader) error {
	return b.install(ctx, func() error { return bootdisk.Stage(ctx, b.dev, id, archive, b.cfg) })
}

// Revert implements restart.Programs.
func (b *bootedImage) Revert(ctx context.Context, id, version string) error {
	if !b.identity.Reverts {
		return errs.E(errs.Denied, "return to the previous image", "the node accepts only signed images")
	}
	return b.install(ctx, func() error { return bootdisk.StagePrevious(ctx, b.dev, id, version) })
}

// Reboot implements restart.Programs.
func (*bootedImage) Reboot(context.Context) error {
	return errs.Wrap("request a reboot", unix.Kill(1, nodecfg.SignalReboot))
}

func (b *bootedImage) install(ctx context.Context, stage func() error) error {
	if b.identity.Fixed != "" {
		return errs.E(errs.Conflict, "replace the image", "%s", b.identity.Fixed)
	}
	if err := stage(); err != nil {
		if hint := errs.HintOf(err); hint != "" { // only the error text reaches the operator
			return fmt.Errorf("%w; %s", err, hint)
		}
		return err
	}
	if err := b.Reboot(ctx); err != nil {
		return errors.Join(err, os.Remove(nodecfg.UpgradeFile))
	}
	return nil
}
