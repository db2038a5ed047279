//go:build cluster

package sqlendpoint

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/tools/servers"
)

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd pipeline/sql
func TestPsql(t *testing.T) {
	compareClient(t, filepath.Join(servers.PostgresBinDir, "psql"), "-X", "-f", "testdata/psql.sql")
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd pipeline/sql
func TestJDBC(t *testing.T) {
	installDebian(t, "default-jdk-headless", "libpostgresql-jdbc-java")
	compareClient(t, "java", "-Duser.timezone=UTC", "-cp", "/usr/share/java/postgresql.jar", "testdata/Jdbc.java")
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd pipeline/sql
func TestODBC(t *testing.T) {
	installDebian(t, "odbc-postgresql")
	drivers, err := filepath.Glob("/usr/lib/*/odbc/psqlodbcw.so")
	if err != nil || len(drivers) == 0 {
		t.Fatalf("psqlODBC is missing (%v)", err)
	}
	compareClient(t, pythonWithDrivers(t), "testdata/with_odbc.py", drivers[0])
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd pipeline/sql
func TestPsycopg(t *testing.T) { compareClient(t, pythonWithDrivers(t), "testdata/with_psycopg.py") }

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd pipeline/sql
func TestSQLAlchemy(t *testing.T) {
	compareClient(t, pythonWithDrivers(t), "testdata/with_sqlalchemy.py")
}

//test:covers cmd/runink/sqlendpoint cmd/runink/sqlcmd pipeline/sql
func TestADBC(t *testing.T) { compareClient(t, pythonWithDrivers(t), "testdata/with_adbc.py") }

//test:covers cmd/runink/sqlendpoint pipeline/sql/pgcatalog
func TestSuperset(t *testing.T) {
	python := condaPython(t, "superset", "python=3.11 superset=4.1 psycopg2 flask-limiter<3.13 marshmallow<4 setuptools<80")
	compareClient(t, python, "testdata/with_superset.py")
}

func installDebian(t *testing.T, packages ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), inRepository(t, "tools", "setup.sh"), packages...).CombinedOutput(); err != nil {
		t.Fatalf("install %v: %v\n%s", packages, err, out)
	}
}

func pythonWithDrivers(t *testing.T) string {
	return condaPython(t, "sqlclients", "python=3.10 psycopg=3.2 psycopg2=2.9 sqlalchemy=2.0 adbc-driver-postgresql=0.11 pyarrow pyodbc importlib_resources")
}

// condaPython returns the interpreter of an environment in build, which it creates if necessary.
func condaPython(t *testing.T, name, packages string) string {
	t.Helper()
	dir := inRepository(t, "build", name)
	python := filepath.Join(dir, "bin", "python")
	if _, err := os.Stat(python); err == nil {
		return python
	}
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skip("needs micromamba, to install the client from conda-forge")
	}
	args := append([]string{"create", "-y", "-p", dir, "-c", "conda-forge"}, strings.Fields(packages)...)
	if out, err := exec.CommandContext(t.Context(), "micromamba", args...).CombinedOutput(); err != nil {
		t.Fatalf("micromamba %v: %v\n%s%v", args, err, out, os.RemoveAll(dir))
	}
	return python
}

// compareClient checks that a command prints the same for the endpoint as for PostgreSQL.
func compareClient(t *testing.T, command ...string) {
	t.Helper()
	ours, theirs := withPostgres(t)
	want, _ := runClient(t, theirs, command)
	got, messages := runClient(t, ours, command)
	const fewestLines = 8
	if len(want) < fewestLines {
		t.Fatalf("the client has printed only %q", want)
	}
	if slices.Equal(got, want) {
		return
	}
	i := 0
	for i < min(len(got), len(want))-1 && got[i] == want[i] {
		i++
	}
	t.Errorf("%d lines, want %d; line %d:\n got %s\nwant %s\n%s", len(got), len(want), i+1, got[i], want[i], messages)
}

func runClient(t *testing.T, l login, command []string) (lines []string, messages string) {
	t.Helper()
	host, port, _ := net.SplitHostPort(l.address)
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Stderr = &stderr
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "TMPDIR="+t.TempDir(), "PGHOST="+host, "PGPORT="+port, "PGUSER=dev", "PGDATABASE="+l.database,
		"PGPASSWORD="+l.password, "PGSSLMODE=verify-full", "PGSSLROOTCERT="+l.certificate)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v on %s: %v\n%s", command, l.address, err, &stderr)
	}
	return strings.Split(string(out), "\n"), stderr.String()
}
