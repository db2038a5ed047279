package worker

import (
	"github.com/landlock-lsm/go-landlock/landlock"
	"github.com/landlock-lsm/go-landlock/landlock/syscall"

	"github.com/runink/runink/internal/errs"
)

// HasSandbox reports whether the kernel can confine a worker.
func HasSandbox() bool {
	version, err := syscall.LandlockGetABIVersion()
	return err == nil && version > 0
}

// enterSandbox leaves this process only the files in dir. The endpoint's cache has other clients' unmasked copies,
// and its user may have credentials. Newer kernels also forbid connections and signals.
func enterSandbox(dir string) error {
	err := landlock.V10.BestEffort().Restrict(
		landlock.RWDirs(dir),
		landlock.RODirs("/usr/share/zoneinfo").IgnoreIfMissing(), // Other local queries also prefer the host's rules.
	)
	return errs.Wrap("enter the sandbox", err)
}
