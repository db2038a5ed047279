package servers

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"syscall"
)

// mysqldEnv holds the path of MySQL's mysqld, which Debian does not package. If it is set, tests use MySQL instead
// of MariaDB.
const mysqldEnv = "RUNINK_TEST_MYSQLD"

// MySQL is a MariaDB or MySQL server with a database named shop. It accepts connections with and without TLS.
type MySQL struct {
	Address        string // host:port
	User, Password string // a user with all privileges
	// Certificate is the path of the server's self-signed certificate, which is also the CA for client certificates.
	Certificate, Key string
	MariaDB          bool
	program          string
	args             []string
	process          *process
}

// StartMySQL starts an empty server that runs until the test ends. options are added to its command line.
func StartMySQL(t Owner, options ...string) *MySQL {
	t.Helper()
	needs(t, "MariaDB")
	dir := t.TempDir()
	s := &MySQL{
		Address: freeAddress(t), User: "runink", Password: "testsecret",
		Certificate: filepath.Join(dir, "server.crt"), program: os.Getenv(mysqldEnv),
	}
	if s.MariaDB = s.program == ""; s.MariaDB {
		s.program = "/usr/sbin/mariadbd" // not on every user's PATH
	}
	u, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	// A starting server deletes all temporary tables in its tmpdir, including those of other servers.
	baseArgs := []string{"--no-defaults", "--datadir=" + filepath.Join(dir, "data"), "--tmpdir=" + dir, "--user=" + u.Username}
	install := exec.Command(s.program, append(baseArgs, "--initialize-insecure")...)
	if s.MariaDB {
		install = exec.Command("mariadb-install-db", append(baseArgs, "--skip-test-db", "--auth-root-authentication-method=normal")...)
	}
	install.Env = environment()
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v; run `make setup` to install MariaDB\n%s", install.Path, err, out)
	}
	s.Key = filepath.Join(dir, "server.key")
	writeCertificate(t, s.Certificate, s.Key)
	initFile := filepath.Join(dir, "first.sql")
	statements := fmt.Sprintf("SET sql_log_bin = 0;\nCREATE DATABASE IF NOT EXISTS shop CHARACTER SET utf8mb4;\nCREATE USER IF NOT EXISTS %[1]s@'%%' IDENTIFIED BY '%[2]s';\nGRANT ALL ON *.* TO %[1]s@'%%' WITH GRANT OPTION;\n", s.User, s.Password)
	if err := os.WriteFile(initFile, []byte(statements), 0o600); err != nil {
		t.Fatal(err)
	}
	s.args = append(baseArgs, "--bind-address=127.0.0.1", "--port="+port(s.Address), "--socket="+filepath.Join(dir, "socket"),
		"--skip-name-resolve", "--init-file="+initFile, "--ssl-cert="+s.Certificate, "--ssl-key="+s.Key, "--ssl-ca="+s.Certificate,
		"--innodb-flush-log-at-trx-commit=0")
	if !s.MariaDB {
		s.args = append(s.args, "--mysqlx=OFF")
	}
	s.args = append(s.args, options...)
	s.Restart(t)
	return s
}

// Stop simulates a crash: connections break and uncommitted data is lost.
func (s *MySQL) Stop(t Owner) {
	t.Helper()
	s.process.stop(t, syscall.SIGKILL)
}

// Restart restarts a stopped server with the same data and address.
func (s *MySQL) Restart(t Owner) {
	t.Helper()
	cmd := exec.Command(s.program, s.args...)
	cmd.Env = environment()
	s.process = start(t, s.Address, cmd, syscall.SIGKILL)
}
