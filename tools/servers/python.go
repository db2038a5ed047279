package servers

import (
	"os/exec"
	"testing"
)

// Python returns the path of an interpreter that has pyarrow, NumPy and pandas. Debian has no pyarrow, so the test is
// skipped on a machine without micromamba.
func Python(t testing.TB) string {
	t.Helper()
	needs(t, "Python with pyarrow")
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skip("needs pyarrow; `make setup` installs it if micromamba is installed")
	}
	return installedPath(t, "build/python/bin/python3")
}

// DBT returns the path of an interpreter that has dbt-core and pyarrow. The test is skipped on a machine without micromamba.
func DBT(t testing.TB) string {
	t.Helper()
	needs(t, "dbt")
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skip("needs dbt; `make setup` installs it if micromamba is installed")
	}
	return installedPath(t, "build/dbt/bin/python3")
}
