package known

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	file := filepath.Join(t.TempDir(), "known.txt")
	before := Failures{{"abs wrong", "int8"}: "", {"abs wrong", "date"}: ""}
	for _, update := range []bool{true, false} {
		if err := before.Check(file, update); err != nil {
			t.Fatal(err)
		}
	}
	after := Failures{{"abs wrong", "int8"}: "", {"sum refused", "text"}: "example"}
	const want = "-update\nnew failure: sum refused: text\n\texample\nno longer fails: abs wrong: date"
	if err := after.Check(file, false); err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	for _, update := range []bool{true, true, false} {
		if err := (Failures{}).Check(file, update); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want no file without failures", err)
	}
}
