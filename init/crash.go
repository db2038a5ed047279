package pid1

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/crash"
)

// findCrash says how the previous boot has ended, if not by a shutdown. It never stops the boot.
func (m *machine) findCrash(context.Context) error {
	mountErr := unix.Mount("pstore", crash.Store, "pstore", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	r, err := crash.Collect("", time.Now())
	if err := errors.Join(mountErr, err); err != nil {
		m.log.Warn("crashes may go unrecorded", "err", err)
	}
	if r != nil {
		m.log.Warn("the previous boot crashed", "reason", r.Reason, "what_to_do", "runink node crash "+m.cfg.Node)
	}
	return nil
}

// leaveReason has the kernel store its log at the coming reset as it does at a panic, with why as the last line.
func leaveReason(why string) {
	err := errors.Join(os.WriteFile("/dev/kmsg", fmt.Appendf(nil, "<5>%s%.800s\n", crash.Prefix, why), 0),
		os.WriteFile("/sys/module/printk/parameters/always_kmsg_dump", []byte("Y"), 0))
	if err != nil {
		fmt.Fprintf(os.Stderr, "runink: the next boot will not know the reason: %v\n", err)
	}
}
