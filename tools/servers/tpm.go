package servers

import (
	"os/exec"
	"syscall"
)

// StartTPM starts swtpm on a folder of state. It takes the commands of one connection at a time. cut is a power cut.
func StartTPM(t Owner, dir string) (address string, cut func()) {
	t.Helper()
	address = freeAddress(t)
	p := start(t, address, exec.Command("swtpm", "socket", "--tpm2", "--tpmstate", "dir="+dir,
		"--server", "type=tcp,bindaddr=127.0.0.1,port="+port(address), "--flags", "not-need-init,startup-clear"), syscall.SIGKILL)
	return address, func() { p.end(t, syscall.SIGKILL) }
}
