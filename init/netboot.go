package pid1

import (
	"context"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
)

// netbootComponent is the name of the node's netboot service, which boots other machines with the image that this
// machine booted from.
const netbootComponent = "netboot"

// netbootMemory limits the memory of the netboot service. The service talks to untrusted clients and must not be
// able to harm the server on the same node. It needs 120 MB when machines install themselves.
const netbootMemory = 512 << 20

// mountNetbootMedium mounts this machine's boot medium and leaves it mounted, because the netboot service reads it
// at every start. If there is no such medium, the service is not started and the rest of the node is unaffected.
func (m *machine) mountNetbootMedium(ctx context.Context) error {
	if m.signed != nil {
		return m.reportNetbootUnavailable(nodecfg.StatusDir, "", errs.E(errs.Invalid, "boot other machines", "this node's image is signed for a control node").
			WithHint("serve the worker image with `runink netboot` on another host"))
	}
	notFoundReason, err := m.findMedium(ctx, nodecfg.MediumDir, nodedisk.ESPLabel, nodedisk.ISOLabel)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil || notFoundReason != "":
		return m.reportNetbootUnavailable(nodecfg.StatusDir, notFoundReason, err)
	}
	return nil
}

// reportNetbootUnavailable reports that this node has no image to serve, and why. It writes to the console and to
// the service's status file under dir, and returns the reported error. A node has no image to serve if it was booted
// directly from a kernel and an initramfs, because those then exist only unpacked in memory.
func (m *machine) reportNetbootUnavailable(dir, notFoundReason string, err error) error {
	if err == nil {
		err = errs.E(errs.NotFound, "boot other machines", "this node has no medium or boot disk that contains the running image (%s)", notFoundReason).
			WithHint("attach this image's ISO or install the node on a disk, then reboot; the rest of the node is not affected")
	}
	m.log.Warn("this node cannot boot other machines", "err", err)
	m.setNetbootFailed(dir, err)
	return err
}

// reportNetbootExit records the exit of the service in its status file, which would otherwise still say that the
// service is running. The service's network-facing process does not run as root and cannot write the file itself. If
// the service reported a failure during startup, that status is kept.
func (m *machine) reportNetbootExit(dir, exitDescription string) {
	if s, err := nodecfg.ReadStatus(dir, netbootComponent); err == nil && s.State == nodecfg.StateFailed {
		return
	}
	m.setNetbootFailed(dir, errs.E(errs.Unavailable, "boot other machines", "the service exited (%s) and is being restarted", exitDescription).
		WithHint("see its last lines on the console for the cause"))
}

// setNetbootFailed sets the service's status to failed, with the given error.
func (m *machine) setNetbootFailed(dir string, cause error) {
	status := nodecfg.Failed(cause)
	if err := nodecfg.WriteStatus(dir, netbootComponent, status); err != nil {
		m.log.Error("cannot write component status", "name", netbootComponent, "err", err)
	}
}
