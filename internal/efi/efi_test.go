package efi

import (
	"bytes"
	"errors"
	"maps"
	"testing"

	"github.com/runink/runink/internal/errs"
)

// firmware keeps variables in memory. Its power fails after some writes.
type firmware struct {
	vars   map[string]string
	writes int
}

var errCut = errors.New("power cut")

func (f *firmware) Get(name string) ([]byte, error) { return []byte(f.vars[name]), nil }
func (f *firmware) Delete(name string) error        { delete(f.vars, name); return nil }

func (f *firmware) Set(name string, attributes uint32, data []byte) (err error) {
	if f.writes--; f.writes < 0 {
		return errCut
	}
	if attributes == Authenticated {
		if f.vars["PK"+Global] != "" {
			return errors.New("not in setup mode")
		}
		_, data, err = SplitSigned(data)
	}
	f.vars[name] = string(data)
	return err
}

func siteKeys() map[string][]byte {
	signed := map[string][]byte{}
	for _, name := range []string{"PK", "KEK", "db"} {
		signed[name] = append(make([]byte, 16), "\x04\x00\x00\x00+"+name...)
	}
	return signed
}

func TestEnrolGoesOnAfterAnyCut(t *testing.T) {
	present := map[string]string{"db" + Security: "a", "dbx" + Security: "b", "KEK" + Global: "c", "dbDefault" + Global: "d"}
	defaults := map[string]string{"dbDefault" + Global: "d", "dbxDefault" + Global: "e", "KEKDefault" + Global: "f", "PKDefault" + Global: "g"}
	for _, tc := range []struct {
		has  map[string]string
		keep bool
		want [4]string
	}{
		{present, true, [4]string{"a+db", "b", "c+KEK", "+PK"}},
		{present, false, [4]string{"+db", "b", "+KEK", "+PK"}},
		{defaults, true, [4]string{"d+db", "e", "f+KEK", "+PK"}},
		{defaults, false, [4]string{"+db", "", "+KEK", "+PK"}},
	} {
		for writes := range 5 {
			f := &firmware{maps.Clone(tc.has), writes}
			f.vars["SetupMode"+Global] = "\x01"
			first, err := Enrol(f, siteKeys(), tc.keep)
			if !first && !errors.Is(err, errCut) {
				t.Fatal(err)
			}
			f.writes = 4
			second, err := Enrol(f, siteKeys(), tc.keep)
			got := [4]string{f.vars["db"+Security], f.vars["dbx"+Security], f.vars["KEK"+Global], f.vars["PK"+Global]}
			if err != nil || first == second || got != tc.want {
				t.Errorf("cut after %d: %v, %v, %v: %q, want %q", writes, first, second, err, got, tc.want)
			}
		}
	}
}

func TestEnrolWritesNothing(t *testing.T) {
	if done, err := Enrol(&firmware{}, siteKeys(), false); done || err != nil {
		t.Errorf("outside setup mode: %v, %v", done, err)
	}
	if _, err := Enrol(&firmware{vars: map[string]string{"SetupMode" + Global: "\x01"}}, siteKeys(), true); !errors.Is(err, errs.Conflict) {
		t.Errorf("without certificates to keep: %v", err)
	}
}

func TestBootOnceLeavesOtherEntries(t *testing.T) {
	f := &firmware{map[string]string{"Boot0750" + Global: "theirs"}, 4}
	if err := errors.Join(BootOnce(f, Partition{}, "A/B"), BootOnce(f, Partition{}, "A/C")); err != nil {
		t.Fatal(err)
	}
	if len(f.vars) != 3 || f.vars["BootNext"+Global] != "\x51\x07" || !bytes.Contains([]byte(f.vars["Boot0751"+Global]), encode(`\A\C`)) {
		t.Errorf("%q", f.vars)
	}
	if err := ForgetBoot(f); err != nil || len(f.vars) != 2 || f.vars["Boot0750"+Global] != "theirs" {
		t.Errorf("%q, %v", f.vars, err)
	}
}
