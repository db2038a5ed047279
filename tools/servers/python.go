package servers

import (
	"archive/zip"
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"testing/fstest"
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

// PyPDF returns a directory of Python packages that has pypdf, which the interpreter of Python lacks.
func PyPDF(t testing.TB) string {
	t.Helper()
	return installedPath(t, "build/pypdf/lib/python3.13/site-packages")
}

// InstallWheel builds a wheel of the module greeting, which has the given source, and installs it in dir with pip.
func InstallWheel(t testing.TB, dir, source string) {
	t.Helper()
	const info = "greeting-1.0.dist-info/"
	var wheel bytes.Buffer
	archive := zip.NewWriter(&wheel)
	err := archive.AddFS(fstest.MapFS{
		"greeting/__init__.py": {Data: []byte(source)},
		info + "METADATA":      {Data: []byte("Metadata-Version: 2.1\nName: greeting\nVersion: 1.0\n")},
		info + "WHEEL":         {Data: []byte("Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")},
		info + "RECORD":        {},
	})
	file := filepath.Join(t.TempDir(), "greeting-1.0-py3-none-any.whl")
	if err := errors.Join(err, archive.Close(), os.WriteFile(file, wheel.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	pip := exec.CommandContext(t.Context(), Python(t), "-m", "pip", "install", "--isolated", "--no-index", "--disable-pip-version-check", "--upgrade", "--target", dir, file)
	if out, err := pip.CombinedOutput(); err != nil {
		t.Fatalf("pip install: %v\n%s", err, out)
	}
}
