package servers

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"syscall"
)

// mysqldEnv names the program mysqld of MySQL, which Debian does not have. Tests then use it and not MariaDB.
const mysqldEnv = "RUNINK_TEST_MYSQLD"

// MySQL is a server of MariaDB or MySQL, with the database shop. It takes connections with and without TLS.
type MySQL struct {
	Address        string // host:port
	User, Password string // who may do everything
	// Certificate is the file with its own, which nobody else knows. It is also the authority for clients.
	Certificate, Key string
	MariaDB          bool
	program          string
	args             []string
	process          *process
}

// StartMySQL starts an empty server, which ends with the test.
func StartMySQL(t Owner) *MySQL {
	t.Helper()
	dir := t.TempDir()
	s := &MySQL{
		Address: freeAddress(t), User: "runink", Password: "testsecret",
		Certificate: filepath.Join(dir, "server.crt"), program: os.Getenv(mysqldEnv),
	}
	if s.MariaDB = s.program == ""; s.MariaDB {
		s.program = "/usr/sbin/mariadbd" // not on the PATH of everybody
	}
	u, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	data := []string{"--no-defaults", "--datadir=" + filepath.Join(dir, "data"), "--user=" + u.Username}
	install := exec.Command(s.program, append(data, "--initialize-insecure")...)
	if s.MariaDB {
		install = exec.Command("mariadb-install-db", append(data, "--skip-test-db", "--auth-root-authentication-method=normal")...)
	}
	install.Env = environment()
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v; run `make setup` to install MariaDB\n%s", install.Path, err, out)
	}
	s.Key = filepath.Join(dir, "server.key")
	writeCertificate(t, s.Certificate, s.Key)
	first := filepath.Join(dir, "first.sql")
	statements := fmt.Sprintf("CREATE DATABASE IF NOT EXISTS shop CHARACTER SET utf8mb4;\nCREATE USER IF NOT EXISTS %[1]s@'%%' IDENTIFIED BY '%[2]s';\nGRANT ALL ON *.* TO %[1]s@'%%' WITH GRANT OPTION;\n", s.User, s.Password)
	if err := os.WriteFile(first, []byte(statements), 0o600); err != nil {
		t.Fatal(err)
	}
	s.args = append(data, "--bind-address=127.0.0.1", "--port="+port(s.Address), "--socket="+filepath.Join(dir, "socket"),
		"--skip-name-resolve", "--init-file="+first, "--ssl-cert="+s.Certificate, "--ssl-key="+s.Key, "--ssl-ca="+s.Certificate,
		"--innodb-flush-log-at-trx-commit=0")
	if !s.MariaDB {
		s.args = append(s.args, "--mysqlx=OFF")
	}
	s.Restart(t)
	return s
}

// Stop ends the server as a crash would: connections break, and what was not committed is gone.
func (s *MySQL) Stop(t Owner) {
	t.Helper()
	s.process.end(t, syscall.SIGKILL)
}

// Restart starts a server that was stopped, with the same data, at the same address.
func (s *MySQL) Restart(t Owner) {
	t.Helper()
	cmd := exec.Command(s.program, s.args...)
	cmd.Env = environment()
	s.process = start(t, s.Address, cmd, syscall.SIGKILL)
}
