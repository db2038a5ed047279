package namespaces

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// AddGPUs gives a node with Jobs one stand-in GPU of each listed type, and restarts its agent. The GPUs are copies of
// /dev/zero in dir, which the users of slices must be able to enter.
func (n *Node) AddGPUs(dir string, types ...string) error {
	list := ""
	for i, kind := range types {
		device := filepath.Join(dir, fmt.Sprint(n.Name, "-gpu", i))
		if err := errors.Join(unix.Mknod(device, unix.S_IFCHR, int(unix.Mkdev(1, 5))), os.Chmod(device, 0o666)); err != nil {
			return err
		}
		list += kind + " " + device + "\n"
	}
	if err := os.WriteFile(filepath.Join(n.Settings(), "gpus"), []byte(list), 0o644); err != nil {
		return err
	}
	return errors.Join(n.Signal(Agent, syscall.SIGKILL), n.Start(Agent))
}
