package keeper

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// explainOOM describes a job's memory limit and peak usage at an OOM kill, and the process that the kernel chose.
func (k *Keeper) explainOOM(s *slice, peak int64) string {
	text := fmt.Sprintf("the job's limit is %d MiB", s.spec.Limits.Memory>>20)
	if peak > 0 {
		text += fmt.Sprintf(", and its peak was %d MiB", peak>>20)
	}
	records, err := KernelLog()
	if err != nil {
		k.log.Warn("cannot read the kernel log", "err", err)
	}
	if name, bytes, ok := oomVictim(records, s.group.Name()); ok {
		text += fmt.Sprintf("; the kernel killed its largest process, %q with %d MiB, and then all others", name, bytes>>20)
	}
	return text
}

// KernelLog returns the records that are still in the kernel's log buffer (Documentation/ABI/testing/dev-kmsg).
func KernelLog() (records []string, err error) {
	fd, err := unix.Open("/dev/kmsg", unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: "/dev/kmsg", Err: err}
	}
	defer unix.Close(fd)
	buf := make([]byte, 8<<10)
	for {
		switch n, err := unix.Read(fd, buf); err {
		case nil:
			records = append(records, string(buf[:n]))
		case unix.EPIPE, unix.EINTR: // EPIPE: older records were overwritten during the read
		case unix.EAGAIN:
			return records, nil
		default:
			return records, os.NewSyscallError("read", err)
		}
	}
}

// oomVictim finds the last process that the OOM killer chose in a cgroup (mm/oom_kill.c). It may find none, because
// the kernel omits the record that names the cgroup after more than ten kills in five seconds.
func oomVictim(records []string, group string) (name string, bytes int64, ok bool) {
	killed := regexp.MustCompile(`: Killed process \d+ \((.*)\) total-vm:\d+kB, anon-rss:(\d+)kB, file-rss:(\d+)kB, shmem-rss:(\d+)kB`)
	chosen := false
	for _, r := range records {
		if strings.Contains(r, ";oom-kill:") {
			chosen = strings.Contains(r, "/"+group+",task=")
		} else if m := killed.FindStringSubmatch(r); chosen && m != nil {
			name, bytes, ok, chosen = m[1], 0, true, false
			for _, digits := range m[2:] {
				kib, _ := strconv.ParseInt(digits, 10, 64) // the pattern allows only digits
				bytes += kib << 10
			}
		}
	}
	return name, bytes, ok
}
