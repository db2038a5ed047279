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

// PostgresBinDir is where Debian installs the PostgreSQL binaries, which are not on the PATH.
const PostgresBinDir = "/usr/lib/postgresql/15/bin"

// Postgres is a PostgreSQL server with a database named postgres. It accepts connections with and without TLS.
type Postgres struct {
	Address        string // host:port
	User, Password string // a superuser
	// Certificate is the path of the server's self-signed certificate. The user "certified" must present it as a
	// client certificate.
	Certificate, Key string
	dir, binDir      string
	process          *process
}

// StartPostgres starts an empty server that runs until the test ends.
func StartPostgres(t Owner) *Postgres {
	t.Helper()
	needs(t, "PostgreSQL")
	return startPostgres(t, PostgresBinDir)
}

// StartNewestPostgres is like StartPostgres, for version 18.
func StartNewestPostgres(t Owner) *Postgres {
	t.Helper()
	needs(t, "PostgreSQL")
	return startPostgres(t, filepath.Dir(installedPath(t, "build/postgres/bin/postgres")))
}

func startPostgres(t Owner, binDir string) *Postgres {
	t.Helper()
	dir := t.TempDir()
	s := &Postgres{Address: freeAddress(t), User: "runink", Password: "testsecret", dir: filepath.Join(dir, "data"), binDir: binDir}
	password := filepath.Join(dir, "password")
	if err := os.WriteFile(password, []byte(s.Password), 0o644); err != nil {
		t.Fatal(err)
	}
	// If the tests run as root, the server runs as another user, who must be able to reach the directory.
	if err := os.Chmod(filepath.Dir(dir), 0o711); err != nil {
		t.Fatal(err)
	}
	initdb := s.command(t, dir, "initdb", "-D", s.dir, "-A", "scram-sha-256", "-U", s.User, "--pwfile="+password, "--no-sync", "-E", "UTF8", "--locale=C")
	if out, err := initdb.CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v; run `make setup` to install PostgreSQL\n%s", err, out)
	}
	s.Certificate = filepath.Join(s.dir, "server.crt")
	s.Key = filepath.Join(s.dir, "server.key")
	writeCertificate(t, s.Certificate, s.Key)
	for _, name := range []string{s.Certificate, s.Key} {
		chownToPostgres(t, name)
	}
	if err := os.WriteFile(filepath.Join(s.dir, "pg_hba.conf"), []byte(postgresLogins), 0o600); err != nil {
		t.Fatal(err)
	}
	// Put the setting in the file that ALTER SYSTEM writes, so that a test can change it.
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

// Standby starts a standby replica of this server that runs until the test ends.
func (s *Postgres) Standby(t Owner) *Postgres {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chmod(filepath.Dir(dir), 0o711); err != nil {
		t.Fatal(err)
	}
	standby := *s
	standby.Address, standby.dir = freeAddress(t), filepath.Join(dir, "data")
	backup := s.command(t, dir, "pg_basebackup", "-D", standby.dir, "--write-recovery-conf", "--checkpoint=fast", "--no-sync",
		"-d", "postgres://"+s.User+":"+s.Password+"@"+s.Address+"/postgres?sslmode=disable")
	if out, err := backup.CombinedOutput(); err != nil {
		t.Fatalf("pg_basebackup: %v\n%s", err, out)
	}
	standby.Restart(t)
	return &standby
}

// Stop simulates a crash: connections break and uncommitted data is lost.
func (s *Postgres) Stop(t Owner) {
	t.Helper()
	s.process.stop(t, syscall.SIGQUIT)
}

// Restart restarts a stopped server with the same data and address.
func (s *Postgres) Restart(t Owner) {
	t.Helper()
	cmd := s.command(t, s.dir, "postgres", "-D", s.dir, "-p", port(s.Address),
		"-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=", "-c", "fsync=off", "-c", "ssl=on", "-c", "ssl_ca_file=server.crt")
	s.process = start(t, s.Address, cmd, syscall.SIGQUIT)
	for { // the server listens before crash recovery has finished
		err := s.command(t, s.dir, "pg_isready", "-q", "-h", "127.0.0.1", "-p", port(s.Address)).Run()
		if err == nil {
			return
		}
		select {
		case <-s.process.done:
			t.Fatalf("postgres exited: %v", s.process.err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// command returns a command for a PostgreSQL binary. It also changes the owner of dir to the user that the
// command runs as.
func (s *Postgres) command(t Owner, dir, name string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(filepath.Join(s.binDir, name), args...)
	cmd.Dir, cmd.Env = dir, environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: chownToPostgres(t, dir)}
	return cmd
}

// chownToPostgres changes a file's owner to the postgres user and returns that user's credentials, because
// PostgreSQL refuses to run as root. If the tests are not running as root, it does nothing and returns nil.
func chownToPostgres(t Owner, name string) *syscall.Credential {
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
