package servers

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// postgresPrograms is where Debian has them: they are not on the PATH.
const postgresPrograms = "/usr/lib/postgresql/15/bin"

// Postgres is a server of PostgreSQL, with the database postgres. It takes connections with and without TLS.
type Postgres struct {
	Address        string // host:port
	User, Password string // of a superuser
	// Certificate is the file with its own, which nobody else knows. The user "certified" has to show it, too.
	Certificate, Key string
	dir              string
	process          *process
}

// StartPostgres starts an empty server, which ends with the test.
func StartPostgres(t Owner) *Postgres {
	t.Helper()
	dir := t.TempDir()
	s := &Postgres{Address: freeAddress(t), User: "runink", Password: "testsecret", dir: filepath.Join(dir, "data")}
	password := filepath.Join(dir, "password")
	if err := os.WriteFile(password, []byte(s.Password), 0o644); err != nil {
		t.Fatal(err)
	}
	// The server's user, who is another one below root, must reach the folder.
	if err := os.Chmod(filepath.Dir(dir), 0o711); err != nil {
		t.Fatal(err)
	}
	initdb := postgresProgram(t, dir, "initdb", "-D", s.dir, "-A", "scram-sha-256", "-U", s.User, "--pwfile="+password, "--no-sync", "-E", "UTF8", "--locale=C")
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v; run `make setup` to install PostgreSQL\n%s", err, out)
	}
	s.Certificate = filepath.Join(s.dir, "server.crt")
	s.Key = filepath.Join(s.dir, "server.key")
	writeCertificate(t, s.Certificate, s.Key)
	for _, name := range []string{s.Certificate, s.Key} {
		own(t, name)
	}
	if err := os.WriteFile(filepath.Join(s.dir, "pg_hba.conf"), []byte(postgresLogins), 0o600); err != nil {
		t.Fatal(err)
	}
	// It stands in the file that ALTER SYSTEM writes, so that a test can change it.
	if err := os.WriteFile(filepath.Join(s.dir, "postgresql.auto.conf"), []byte("wal_level = logical\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Restart(t)
	return s
}

const postgresLogins = `hostssl all certified 127.0.0.1/32 scram-sha-256 clientcert=verify-ca
host all certified 127.0.0.1/32 reject
host all all 127.0.0.1/32 scram-sha-256
host replication all 127.0.0.1/32 scram-sha-256
`

// Standby starts a server that replays what this one writes, and ends with the test.
func (s *Postgres) Standby(t Owner) *Postgres {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chmod(filepath.Dir(dir), 0o711); err != nil {
		t.Fatal(err)
	}
	standby := *s
	standby.Address, standby.dir = freeAddress(t), filepath.Join(dir, "data")
	backup := postgresProgram(t, dir, "pg_basebackup", "-D", standby.dir, "--write-recovery-conf", "--checkpoint=fast", "--no-sync",
		"-d", "postgres://"+s.User+":"+s.Password+"@"+s.Address+"?sslmode=disable")
	if out, err := backup.CombinedOutput(); err != nil {
		t.Fatalf("pg_basebackup: %v\n%s", err, out)
	}
	standby.Restart(t)
	return &standby
}

// Stop ends the server as a crash would: connections break, and what was not committed is gone.
func (s *Postgres) Stop(t Owner) {
	t.Helper()
	s.process.end(t, syscall.SIGQUIT)
}

// Restart starts a server that was stopped, with the same data, at the same address.
func (s *Postgres) Restart(t Owner) {
	t.Helper()
	cmd := postgresProgram(t, s.dir, "postgres", "-D", s.dir, "-p", port(s.Address),
		"-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=", "-c", "fsync=off", "-c", "ssl=on", "-c", "ssl_ca_file=server.crt")
	s.process = start(t, s.Address, cmd, syscall.SIGQUIT)
	for { // it listens before it has recovered from a crash
		err := postgresProgram(t, s.dir, "pg_isready", "-q", "-h", "127.0.0.1", "-p", port(s.Address)).Run()
		if err == nil {
			return
		}
		select {
		case <-s.process.done:
			t.Fatalf("postgres ended: %v", s.process.err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// postgresProgram returns a program of PostgreSQL, whose user gets the folder.
func postgresProgram(t Owner, dir, name string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(filepath.Join(postgresPrograms, name), args...)
	cmd.Dir, cmd.Env = dir, environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: own(t, dir)}
	return cmd
}

// own gives a file to the user who runs PostgreSQL: postgres below root, as whom it refuses to run. Otherwise it is
// whoever runs the tests, and own returns nil.
func own(t Owner, name string) *syscall.Credential {
	t.Helper()
	if os.Getuid() != 0 {
		return nil
	}
	u, err := user.Lookup("postgres")
	if err != nil {
		t.Fatalf("%v; run `make setup` to install PostgreSQL", err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(name, int(uid), int(gid)); err != nil {
		t.Fatal(err)
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}
