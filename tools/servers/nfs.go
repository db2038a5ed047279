package servers

import (
	"syscall"

	"github.com/runink/runink/tools/servers/ganesha"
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
	address := freeAddress(t)
	cmd, folder, err := ganesha.Command(t.TempDir(), port(address))
	if err != nil {
		t.Fatal(err)
	}
	n := &NFS{Address: address, Folder: folder, process: start(t, address, cmd, syscall.SIGKILL)}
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
