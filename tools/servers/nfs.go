package servers

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// NFS is an NFS 4 server, NFS-Ganesha. It needs root.
type NFS struct {
	Address string // host:port
	Folder  string // exported as /data; root's requests are served as nobody's
	process *process
}

// StartNFS starts a server with an empty folder in which everybody may write. It ends with the test.
func StartNFS(t Owner) *NFS {
	t.Helper()
	dir := t.TempDir()
	n := &NFS{Address: freeAddress(t), Folder: filepath.Join(dir, "data")}
	config := fmt.Sprintf(`NFS_CORE_PARAM { NFS_Protocols = 4; NFS_Port = %s; Bind_addr = 127.0.0.1; Enable_NLM = false; Enable_RQUOTA = false; Enable_UDP = false; }
NFSV4 { RecoveryRoot = %q; Graceless = true; Minor_Versions = 0,1,2; Only_Numeric_Owners = true; }
EXPORT { Export_Id = 1; Path = %q; Pseudo = /data; Access_Type = RW; Squash = Root_Squash; SecType = sys; Protocols = 4; Transports = TCP; FSAL { Name = VFS; } }
`, port(n.Address), dir, n.Folder)
	file := filepath.Join(dir, "ganesha.conf")
	if err := errors.Join(os.Mkdir(n.Folder, 0o777), os.Chmod(n.Folder, 0o777), os.WriteFile(file, []byte(config), 0o600)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/usr/bin/ganesha.nfsd", "-F", "-f", file, "-L", "STDERR", "-p", filepath.Join(dir, "pid"))
	cmd.Env = append(environment(), "DBUS_SYSTEM_BUS_ADDRESS=unix:path="+filepath.Join(dir, "no-bus")) // not the machine's
	n.process = start(t, n.Address, cmd, syscall.SIGKILL)
	return n
}

// Pause has the server do nothing until Resume.
func (n *NFS) Pause(t Owner) {
	t.Helper()
	n.process.signal(t, syscall.SIGSTOP)
}

// Resume ends a Pause.
func (n *NFS) Resume(t Owner) {
	t.Helper()
	n.process.signal(t, syscall.SIGCONT)
}
