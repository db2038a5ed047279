package xlsx

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

func TestEmptyStringsHaveCellsButNullsDoNot(t *testing.T) {
	fields := []plan.Field{{Name: "a", Type: "string"}, {Name: "b", Type: "json"}, {Name: "c", Type: "string"}}
	var written, rewritten bytes.Buffer
	w := newLineWriter(&written, fields, plan.ReadOptions{})
	_, err := io.WriteString(w, `{"a":null,"b":null,"c":""}`+"\n")
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	in := io.NewSectionReader(bytes.NewReader(written.Bytes()), 0, int64(written.Len()))
	if err := Rewrite(in, &rewritten, fields, func(*Record) (bool, bool, error) { return true, true, nil }); err != nil {
		t.Fatal(err)
	}
	const want = `<row r="2"><c r="C2" s="2" t="inlineStr"><is><t xml:space="preserve"></t></is></c></row>`
	for name, file := range map[string][]byte{"written": written.Bytes(), "rewritten": rewritten.Bytes()} {
		z, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := fs.ReadFile(z, sheetPart); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("the %s sheet is %s, %v; want it to contain %s", name, got, err, want)
		}
	}
}
