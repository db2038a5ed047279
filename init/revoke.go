package pid1

import (
	"context"
	"errors"
	"os"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/efi"
)

const resealReason = "the firmware has new revocations; the next boot reseals the state disk"

// revokeAtBoot adds the signed image's list of revoked binaries to the firmware. If this boot is the trial of an
// upgrade, runImageTrial does so after the trial instead, because the list may include the old image, which a
// rollback needs.
func (m *machine) revokeAtBoot(context.Context) error {
	if m.onTrial() {
		return nil
	}
	// A freshly installed node must not reboot before it has joined, because its token is not stored on disk.
	_, err := os.Stat(nodecfg.CertFile)
	joined := err == nil
	if m.revoke(joined) {
		m.halt(shutdownRequest{reboot, resealReason})
	}
	return nil
}

// revoke adds the list of revoked binaries to the firmware, and reports whether the machine must reboot now. A
// failure is only recorded in a status file, because the node works without the revocations.
func (m *machine) revoke(mayReboot bool) (mustReboot bool) {
	if m.signed == nil {
		return false
	}
	mustReboot, err := m.writeRevocations(efi.Machine(), mayReboot)
	if err != nil {
		s := nodecfg.Failed(err)
		m.con.printLine(statusLine(nodecfg.RevocationStatus, s))
		if err := nodecfg.WriteStatus(nodecfg.StatusDir, nodecfg.RevocationStatus, s); err != nil {
			m.log.Error("cannot write the revocation status", "err", err)
		}
	}
	return mustReboot
}

func (m *machine) writeRevocations(vars efi.Vars, mayReboot bool) (mustReboot bool, err error) {
	update := m.signed.Enrolment["dbx"]
	if missing, err := efi.LacksRevocations(vars, update); err != nil || !missing {
		return false, err
	}
	if m.crypt != nil {
		if !mayReboot {
			return false, errs.E(errs.Conflict, "", "the firmware still boots revoked images").WithHint("reboot the node once it has joined")
		}
		if err := m.crypt.announceChange(); err != nil {
			return false, err
		}
	}
	if err := efi.Revoke(vars, update); err != nil {
		if m.crypt != nil {
			err = errors.Join(err, m.crypt.withdrawAnnouncement())
		}
		return false, err
	}
	m.log.Info("the firmware now rejects the revoked images")
	return m.crypt != nil, nil
}
