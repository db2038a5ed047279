package servers

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
)

// Kafka is a Kafka-compatible server, kfake.
type Kafka struct {
	Address     string // host:port
	Second      string // second address, for clients that reach this machine as KafkaOptions.SecondName
	Certificate string // path of the self-signed certificate; empty without TLS
	Key         string // path of the certificate's key
	Data        string // data directory
	args        []string
	process     *process
}

// KafkaOptions configures a Kafka server.
type KafkaOptions struct {
	User string // MECHANISM:NAME:PASSWORD; empty disables authentication
	TLS  bool
	// Mutual requires clients to present the server's own certificate. It needs TLS.
	Mutual bool
	// SecondName is the host name by which clients on another network reach this machine. The server needs it
	// because Kafka brokers advertise their address to clients.
	SecondName string
	// The first request with the key FailRequest gets the error FailCode. It must be AddOffsetsToTxn or TxnOffsetCommit.
	FailRequest, FailCode int16
}

// StartKafka starts a server with no topics that runs until the test ends.
func StartKafka(t Owner, o KafkaOptions) *Kafka {
	t.Helper()
	needs(t, "kfake")
	dir := t.TempDir()
	k := &Kafka{Address: freeAddress(t), Data: filepath.Join(dir, "data")}
	k.args = []string{"-port", port(k.Address), "-dir", k.Data, "-user", o.User}
	if o.TLS {
		k.Certificate = filepath.Join(dir, "server.crt")
		k.Key = filepath.Join(dir, "server.key")
		writeCertificate(t, k.Certificate, k.Key)
		k.args = append(k.args, "-certificate", k.Certificate, "-key", k.Key)
	}
	if o.FailCode != 0 {
		k.args = append(k.args, fmt.Sprint("-fail-request=", o.FailRequest), fmt.Sprint("-fail-code=", o.FailCode))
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
	cmd := exec.Command(binaryPath(t, "kfake"), k.args...)
	cmd.Env = environment()
	k.process = start(t, k.Address, cmd, syscall.SIGTERM)
}

// Stop stops the server.
func (k *Kafka) Stop(t Owner) {
	t.Helper()
	k.process.stop(t, syscall.SIGTERM)
}

// Restart restarts a stopped server with the same data and address.
func (k *Kafka) Restart(t Owner) {
	t.Helper()
	k.start(t)
}
