package pid1

import (
	"context"
	"errors"
	"os"

	"github.com/runink/runink/internal/efi"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
)

const sealAgain = "the firmware has new revocations, and the next boot seals the state disk to them"

// revokeAtBoot brings the firmware up to date with the revocations in the signed image. A trial leaves that to tryImage,
// because the image to go back to may be among them.
func (m *machine) revokeAtBoot(context.Context) error {
	if m.onTrial() {
		return nil
	}
	// A node that has installed itself must not reboot before it has joined: its token is on no disk.
	if _, err := os.Stat(nodecfg.CertFile); m.revoke(err == nil) {
		m.end(request{reboot, sealAgain})
	}
	return nil
}

// revoke reports whether the machine must reboot now. A failure becomes a status: the node works without the revocations.
func (m *machine) revoke(mayReboot bool) (mustReboot bool) {
	if m.signed == nil {
		return false
	}
	mustReboot, err := m.writeRevocations(efi.Machine(), mayReboot)
	if err != nil {
		s := nodecfg.Status{State: nodecfg.StateFailed, Message: err.Error(), Hint: errs.HintOf(err)}
		m.con.line(statusLine(nodecfg.RevocationStatus, s))
		if err := nodecfg.WriteStatus(nodecfg.StatusDir, nodecfg.RevocationStatus, s); err != nil {
			m.log.Error("status for the console not written", "err", err)
		}
	}
	return mustReboot
}

func (m *machine) writeRevocations(vars efi.Vars, mayReboot bool) (mustReboot bool, err error) {
	update := m.signed.Enrolment["dbx"]
	if lacks, err := efi.LacksRevocations(vars, update); err != nil || !lacks {
		return false, err
	}
	if m.crypt != nil {
		if !mayReboot {
			return false, errs.E(errs.Conflict, "", "the firmware still starts revoked images").WithHint("reboot the node once it has joined")
		}
		if err := m.crypt.announce(); err != nil {
			return false, err
		}
	}
	if err := efi.Revoke(vars, update); err != nil {
		if m.crypt != nil {
			err = errors.Join(err, m.crypt.withdraw())
		}
		return false, err
	}
	m.log.Info("the firmware refuses the revoked images from now on")
	return m.crypt != nil, nil
}
