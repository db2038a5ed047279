package servers

import (
	"os/exec"
	"regexp"
	"syscall"
	"time"
)

var mockAddresses = regexp.MustCompile(`replaced with (127\.0\.0\.1:\d+)[,\s]`)

// StartKafkaMock starts librdkafka's mock cluster, which shares no code with kfake or with the connector's client. It
// has three brokers, and creates a topic with four partitions when a producer first names it. It cannot be restarted.
func StartKafkaMock(t Owner) *Kafka {
	t.Helper()
	needs(t, "kcat")
	// The cluster lives in a consumer that never finishes. It replaces the address in -b with its own.
	cmd := exec.Command("kcat", "-b", freeAddress(t), "-X", "test.mock.num.brokers=3", "-X", "allow.auto.create.topics=true", "-C", "-t", "idle")
	cmd.Env = environment()
	p := launch(t, cmd, syscall.SIGKILL)
	for timeout := time.After(time.Minute); ; {
		if m := mockAddresses.FindStringSubmatch(p.log.String()); m != nil {
			return &Kafka{Address: m[1], process: p}
		}
		select {
		case <-p.done:
			t.Fatalf("kcat exited: %v", p.err)
		case <-timeout:
			t.Fatal("kcat has not printed the addresses of its mock cluster")
		case <-time.After(20 * time.Millisecond):
		}
	}
}
