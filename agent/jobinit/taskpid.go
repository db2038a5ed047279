package jobinit

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
)

// taskPID begins the variable with the pid of a script or task. Go fixes the environment before it forks, so the variable comes
// last and has room for the digits, which writePID fills in.
const (
	taskPID   = "SLURM_TASK_PID="
	pidDigits = 7
)

// writePID completes the environment of a traced child that has not run yet.
func writePID(pid int) error {
	fields, err := statFields(pid)
	if err != nil {
		return err
	}
	const envEnd = 51 - firstStatField
	if len(fields) <= envEnd {
		return fmt.Errorf("the status of process %d has only %d fields", pid, len(fields))
	}
	end, err := strconv.ParseUint(string(fields[envEnd]), 10, 64)
	if err != nil || end == 0 { // The child has ended, or its program may not be read.
		return err
	}
	digits := make([]byte, pidDigits+1)
	strconv.AppendInt(digits[:0], int64(pid), 10)
	if _, err := syscall.PtracePokeData(pid, uintptr(end)-uintptr(len(digits)), digits); err != syscall.ESRCH && err != syscall.EIO {
		return os.NewSyscallError("ptrace", err)
	}
	return nil
}
