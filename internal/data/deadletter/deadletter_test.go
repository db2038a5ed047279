package deadletter

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/seal"
)

func keys(t testing.TB) (*seal.RowSealer, *seal.RowOpener) {
	t.Helper()
	k, err := seal.NewKeyPair()
	if err != nil {
		t.Fatal(err)
	}
	s, err := seal.NewRowSealer(k.Public, "herd", "run")
	if err != nil {
		t.Fatal(err)
	}
	o, err := seal.NewRowOpener(k.Private, "herd", "run")
	if err != nil {
		t.Fatal(err)
	}
	return s, o
}

// For any row, opening the sealed line yields the line that a local run writes without sealing.
func TestOpenRoundTrip(t *testing.T) {
	s, o := keys(t)
	rapid.Check(t, func(t *rapid.T) {
		r := Row{
			Kind: rapid.StringMatching("[a-z]+").Draw(t, "kind"), Rule: rapid.StringMatching("[a-z]*").Draw(t, "rule"),
			Field: rapid.StringMatching("[a-z]*").Draw(t, "field"), Step: rapid.StringMatching("[A-Za-z]+").Draw(t, "step"),
			Source: rapid.StringMatching("[a-z]*").Draw(t, "source"), Offset: rapid.Int64Min(-1).Draw(t, "offset"),
			Line:     rapid.Int64Min(0).Draw(t, "line"),
			Original: rapid.SliceOf(rapid.Byte()).Draw(t, "original"),
		}
		if e := rapid.String().Draw(t, "error"); e != "" {
			r.Err = errors.New(e)
		}
		if rapid.Bool().Draw(t, "without original") {
			r.Original = nil
		}
		plain, sealed := r.Append(nil, nil), r.Append(nil, s)
		if !json.Valid(plain) || !json.Valid(sealed) || bytes.Count(sealed, []byte("\n")) != 1 {
			t.Fatalf("not a single line of JSON:\n%s%s", plain, sealed)
		}
		got, err := Open([]byte("x"), sealed, o)
		if err != nil || string(got) != "x"+string(plain) {
			t.Fatalf("Open: error %v\ngot  %s\nwant %s", err, got, plain)
		}
		if again, err := Open(nil, plain, o); err != nil || !bytes.Equal(again, plain) {
			t.Fatalf("Open changed an unsealed line: %s, %v", again, err)
		}
	})
}

func TestSealedLineHidesContent(t *testing.T) {
	s, o := keys(t)
	r := Row{Kind: "step", Step: "Check", Source: "people", Offset: 7, Err: errors.New("no such person: Ada L."), Original: []byte(`{"name":"Ada L."}`)}
	line := string(r.Append(nil, s))
	// Each of these has a character that base64 lacks, so the ciphertext cannot contain it by chance.
	if strings.Contains(line, "Ada L.") || strings.Contains(line, `"original`) || strings.Contains(line, `"error`) {
		t.Errorf("the sealed line leaks row data: %s", line)
	}
	for _, c := range []struct{ name, line string }{
		{"moved to another offset", strings.Replace(line, `"offset":7`, `"offset":8`, 1)},
		{"moved to another step", strings.Replace(line, `"Check"`, `"Other"`, 1)},
		{"truncated", line[:len(line)/2]},
		{"not JSON", "x"},
	} {
		if got, err := Open(nil, []byte(c.line), o); !errors.Is(err, errs.Corrupt) {
			t.Errorf("%s: Open = %s, %v; want a Corrupt error", c.name, got, err)
		}
	}
}

func FuzzOpen(f *testing.F) {
	s, o := keys(f)
	r := Row{Kind: "step", Step: "Check", Source: "people", Offset: 7, Original: []byte("x")}
	f.Add(r.Append(nil, s))
	f.Add(r.Append(nil, nil))
	f.Fuzz(func(t *testing.T, line []byte) {
		if _, err := Open(nil, line, o); err != nil && !errors.Is(err, errs.Corrupt) {
			t.Fatalf("unexpected error kind %s: %v", errs.KindOf(err), err)
		}
	})
}
