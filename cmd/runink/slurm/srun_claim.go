package slurm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// claimID takes the next step id as job.StepDir describes. The caller empties the file when the step has ended.
func (s *step) claimID() (*os.File, error) {
	taken, err := os.ReadDir(s.stepDir)
	if err != nil {
		return nil, err
	}
	for s.id = len(taken); ; s.id++ {
		f, err := os.OpenFile(filepath.Join(s.stepDir, decimal(s.id)), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(err, os.ErrExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		if _, err := fmt.Fprintln(f, os.Getpid()); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return f, nil
	}
}

// reserveCPUs waits until other steps leave enough of the job's CPUs. Scripts rely on this when they start many steps
// with "srun … &". Each CPU is a lock on one byte of the returned file, so the kernel frees the CPUs of a killed srun.
// Only the holder of byte 0 collects CPUs, so two steps never wait for each other's.
func (s *step) reserveCPUs(ctx context.Context) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(filepath.Dir(s.stepDir), "cpus"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	lock := func(command int, kind int16, at int) error {
		return unix.FcntlFlock(f.Fd(), command, &unix.Flock_t{Type: kind, Start: int64(at), Len: 1})
	}
	err = lock(unix.F_OFD_SETLKW, unix.F_WRLCK, 0)
	for cpu, held, told := 1, 0, s.o.has("quiet"); err == nil && held < min(s.cpus, s.jobCPUs); cpu++ {
		if cpu > s.jobCPUs {
			if !told {
				s.notice("other steps use the job's CPUs; waiting (--overlap shares them)")
			}
			time.Sleep(20 * time.Millisecond)
			cpu, held, told = 1, 0, true
		}
		if err = lock(unix.F_OFD_SETLK, unix.F_WRLCK, cpu); err == nil {
			held++
		} else if errors.Is(err, unix.EAGAIN) {
			err = ctx.Err()
		}
	}
	if err := errors.Join(err, lock(unix.F_OFD_SETLK, unix.F_UNLCK, 0)); err != nil {
		return nil, errors.Join(fmt.Errorf("reserve CPUs in %s: %w", f.Name(), err), f.Close())
	}
	return f, nil
}
