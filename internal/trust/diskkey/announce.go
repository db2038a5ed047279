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
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

// An announcement prepares the disk for an expected change to the firmware's measurements (see Header.Announced). It
// requires the disk key, which only PID 1 has. The agent and server therefore request an announcement from PID 1
// through these files in the run directory.
const (
	requestFile = "announce"
	failureFile = "announce.failure"
)

// RequestAnnouncement asks PID 1 to announce an upcoming change to the firmware's measurements (see
// Header.Announced), and waits until the announcement is on disk.
func RequestAnnouncement(ctx context.Context, runDir, statusDir string) error {
	const op = "announce a change"
	if s, err := nodecfg.ReadStatus(statusDir, nodecfg.DiskStatus); err != nil && !errors.Is(err, errs.NotFound) {
		return err
	} else if s.Detail[nodecfg.DetailTPM] == "" {
		return errs.E(errs.Conflict, op, "the node's state disk is not sealed to a TPM").WithHint("make the change without announcing it")
	}
	request := filepath.Join(runDir, requestFile)
	if err := os.WriteFile(request, nil, 0o600); err != nil {
		return err
	}
	for {
		if _, err := os.Stat(request); errors.Is(err, fs.ErrNotExist) {
			break
		}
		if retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return errs.E(errs.Conflict, op, "the TPM did not respond in time").WithHint("try again, and see the node's console for details")
		}
	}
	failure, err := os.ReadFile(filepath.Join(runDir, failureFile))
	if err == nil && len(failure) > 0 {
		return errs.E(errs.Conflict, op, "%s", failure).WithHint("make the change, and then use `runink node unlock`")
	}
	return err
}

// ServeAnnouncement calls announce if a request is pending, and reports the result to the requester.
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
