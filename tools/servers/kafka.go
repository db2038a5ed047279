package servers

import (
	"os/exec"
	"path/filepath"
	"syscall"
)

// Kafka is a server of that protocol, kfake.
type Kafka struct {
	Address     string // host:port
	Second      string // another address of this machine, for clients that know it by KafkaOptions.SecondName
	Certificate string // the file with its own, which nobody else knows; empty: it has none
	Key         string // of that certificate
	Data        string // the folder with its topics
	args        []string
	process     *process
}

// KafkaOptions are the optional parts of a server.
type KafkaOptions struct {
	User string // MECHANISM:NAME:PASSWORD; empty: it knows no users
	TLS  bool
	// Mutual goes with TLS: clients have to show the server's own certificate.
	Mutual bool
	// SecondName is the host by which clients in another network know this machine: a Kafka server tells its clients
	// where to connect to.
	SecondName string
}

// StartKafka starts a server without topics, which ends with the test.
func StartKafka(t Owner, o KafkaOptions) *Kafka {
	t.Helper()
	dir := t.TempDir()
	k := &Kafka{Address: freeAddress(t), Data: filepath.Join(dir, "data")}
	k.args = []string{"-port", port(k.Address), "-dir", k.Data, "-user", o.User}
	if o.TLS {
		k.Certificate = filepath.Join(dir, "server.crt")
		k.Key = filepath.Join(dir, "server.key")
		writeCertificate(t, k.Certificate, k.Key)
		k.args = append(k.args, "-certificate", k.Certificate, "-key", k.Key)
	}
	if o.Mutual {
		k.args = append(k.args, "-mutual")
	}
	if o.SecondName != "" {
		k.Second = freeAddress(t)
		k.args = append(k.args, "-second-port", port(k.Second), "-second-name", o.SecondName)
	}
	k.start(t)
	return k
}

func (k *Kafka) start(t Owner) {
	t.Helper()
	cmd := exec.Command(built(t, "kfake"), k.args...)
	cmd.Env = environment()
	k.process = start(t, k.Address, cmd, syscall.SIGTERM)
}

// Stop ends the server.
func (k *Kafka) Stop(t Owner) {
	t.Helper()
	k.process.end(t, syscall.SIGTERM)
}

// Restart starts a server that was stopped, with the same data, at the same address.
func (k *Kafka) Restart(t Owner) {
	t.Helper()
	k.start(t)
}
