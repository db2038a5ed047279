// Package ganesha configures NFS-Ganesha, an NFS 4 server in user space. It is apart from package servers so that
// qemu-cluster does not compile the clients of all other servers.
package ganesha

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// Command prepares a server at a port of 127.0.0.1, with its files in dir. It exports folder, in which everybody may write,
// as /data, and serves root's requests as nobody's. The server needs root.
func Command(dir, port string) (cmd *exec.Cmd, folder string, err error) {
	folder = filepath.Join(dir, "data")
	config := fmt.Sprintf(`NFS_CORE_PARAM { NFS_Protocols = 4; NFS_Port = %s; Bind_addr = 127.0.0.1; Enable_NLM = false; Enable_RQUOTA = false; Enable_UDP = false; }
NFSV4 { RecoveryRoot = %q; Graceless = true; Minor_Versions = 0,1,2; Only_Numeric_Owners = true; }
EXPORT { Export_Id = 1; Path = %q; Pseudo = /data; Access_Type = RW; Squash = Root_Squash; SecType = sys; Protocols = 4; Transports = TCP; FSAL { Name = VFS; } }
`, port, dir, folder)
	file := filepath.Join(dir, "ganesha.conf")
	if err := errors.Join(os.MkdirAll(folder, 0o777), os.Chmod(folder, 0o777), os.WriteFile(file, []byte(config), 0o600)); err != nil {
		return nil, "", err
	}
	cmd = exec.Command("/usr/bin/ganesha.nfsd", "-F", "-f", file, "-L", "STDERR", "-p", filepath.Join(dir, "pid"))
	cmd.Env = []string{"DBUS_SYSTEM_BUS_ADDRESS=unix:path=" + filepath.Join(dir, "no-bus")} // not the machine's
	return cmd, folder, nil
}
