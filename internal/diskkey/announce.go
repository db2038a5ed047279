package diskkey

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/nodecfg"
)

// Only PID 1 has the disk's key. Agent and server ask it for an announcement through these files in the run folder.
const (
	requestFile = "announce"
	failureFile = "announce.failure"
)

// RequestAnnouncement has PID 1 announce a change of the firmware's measurements, and waits until that is on the disk.
func RequestAnnouncement(ctx context.Context, runDir, statusDir string) error {
	const op = "announce a change"
	if s, err := nodecfg.ReadStatus(statusDir, nodecfg.DiskStatus); err != nil && !errors.Is(err, errs.NotFound) {
		return err
	} else if s.Detail[nodecfg.DetailTPM] == "" {
		return errs.E(errs.Conflict, op, "the node's state disk is not sealed to a TPM").WithHint("change the machine without an announcement")
	}
	request := filepath.Join(runDir, requestFile)
	if err := os.WriteFile(request, nil, 0o600); err != nil {
		return err
	}
	for {
		if _, err := os.Stat(request); errors.Is(err, fs.ErrNotExist) {
			break
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return errs.E(errs.Conflict, op, "the TPM has not answered in time").WithHint("try again; the node's console says more")
		}
	}
	failure, err := os.ReadFile(filepath.Join(runDir, failureFile))
	if err == nil && len(failure) > 0 {
		return errs.E(errs.Conflict, op, "%s", failure).WithHint("make the change, and then use `runink node unlock`")
	}
	return err
}

// ServeAnnouncement calls announce if a request is waiting, and answers it.
func ServeAnnouncement(runDir string, announce func() error) error {
	request := filepath.Join(runDir, requestFile)
	if _, err := os.Stat(request); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var failure []byte
	if err := announce(); err != nil {
		failure = []byte(err.Error())
	}
	if err := fsx.WriteFileAtomic(filepath.Join(runDir, failureFile), failure, 0o600); err != nil {
		return err
	}
	return os.Remove(request)
}
