package servers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// NATS is a server with JetStream.
type NATS struct {
	Address        string // host:port
	User, Password string
	Certificate    string // the file with its own, which nobody else knows; empty: it has none
	Key            string // of that certificate
	Data           string // the folder with its streams
	config         string
	process        *process
}

// NATSOptions are the optional parts of a server.
type NATSOptions struct {
	TLS bool
	// Mutual goes with TLS: clients have to show the server's own certificate.
	Mutual bool
}

// StartNATS starts a server without streams, which ends with the test.
func StartNATS(t Owner, o NATSOptions) *NATS {
	t.Helper()
	dir := t.TempDir()
	n := &NATS{Address: freeAddress(t), User: "runink", Password: "testsecret", Data: filepath.Join(dir, "jetstream"), config: filepath.Join(dir, "nats.conf")}
	config := fmt.Sprintf("listen: %q\njetstream { store_dir: %q }\nauthorization { user: %s, password: %s }\n", n.Address, dir, n.User, n.Password)
	if o.TLS {
		n.Certificate = filepath.Join(dir, "server.crt")
		n.Key = filepath.Join(dir, "server.key")
		writeCertificate(t, n.Certificate, n.Key)
		config += fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %[1]q, verify: %[3]t }\n", n.Certificate, n.Key, o.Mutual)
	}
	if err := os.WriteFile(n.config, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	n.start(t)
	return n
}

func (n *NATS) start(t Owner) {
	t.Helper()
	cmd := exec.Command(built(t, "nats-server"), "-c", n.config)
	cmd.Env = environment()
	n.process = start(t, n.Address, cmd, syscall.SIGKILL)
}

// Stop kills the server.
func (n *NATS) Stop(t Owner) {
	t.Helper()
	n.process.end(t, syscall.SIGKILL)
}

// Restart starts a server that was stopped, with the same data, at the same address.
func (n *NATS) Restart(t Owner) {
	t.Helper()
	n.start(t)
}

// Pause has the server do nothing until Resume.
func (n *NATS) Pause(t Owner) {
	t.Helper()
	n.process.signal(t, syscall.SIGSTOP)
}

// Resume ends a Pause.
func (n *NATS) Resume(t Owner) {
	t.Helper()
	n.process.signal(t, syscall.SIGCONT)
}
