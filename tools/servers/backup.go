package servers

import (
	"os"
	"os/exec"
	"path/filepath"
)

// stopper is a server that can be stopped and started again.
type stopper interface {
	Stop(Owner)
	Restart(Owner)
}

// backup copies the folder of a server while that is stopped, and returns a function that puts the copy back in the same way.
func backup(t Owner, s stopper, dir string) (restore func()) {
	t.Helper()
	saved := filepath.Join(t.TempDir(), "backup")
	transfer := func(from, to string) {
		t.Helper()
		s.Stop(t)
		if err := os.RemoveAll(to); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("/bin/cp", "-a", from, to).CombinedOutput(); err != nil {
			t.Fatalf("cp: %v\n%s", err, out)
		}
		s.Restart(t)
	}
	transfer(dir, saved)
	return func() { transfer(saved, dir) }
}

// Backup copies the server's data, and returns a function that takes the server back to them. Both restart it.
func (s *Postgres) Backup(t Owner) (restore func()) { return backup(t, s, s.dir) }

// Backup is as for Postgres.
func (k *Kafka) Backup(t Owner) (restore func()) { return backup(t, k, k.Data) }

// Backup is as for Postgres.
func (n *NATS) Backup(t Owner) (restore func()) { return backup(t, n, n.Data) }
