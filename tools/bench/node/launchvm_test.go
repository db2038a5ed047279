package node

import (
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

func TestParseGuestResults(t *testing.T) {
	const good = "starting\nresults: [{\"name\":\"launch/limits/gone\",\"value\":2,\"unit\":\"ms\"}]\nend\n"
	for name, c := range map[string]struct {
		out     string
		wantErr string
	}{
		"results":   {good, ""},
		"none":      {"runc: no such file\n", "runc: no such file"},
		"empty":     {"results: []\n", "no results"},
		"truncated": {"results: [{\"name\":\n", "cannot parse the guest's results"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := parseGuestResults(c.out)
			if c.wantErr == "" {
				if err != nil || len(got) != 1 || got[0].Name != "launch/limits/gone" || got[0].Value != 2 {
					t.Errorf("parseGuestResults() = %+v, %v; want one result with value 2", got, err)
				}
			} else if err == nil || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("parseGuestResults() = %+v, %v; want an error containing %q", got, err, c.wantErr)
			}
		})
	}
}

func TestLibraries(t *testing.T) {
	testenv.Needs(t, "the C library")
	if path, err := findLibrary("libc.so.6"); err != nil || !strings.HasSuffix(path, "/libc.so.6") {
		t.Errorf("findLibrary(libc.so.6) = %q, %v; want the library's path", path, err)
	}
	if _, err := findLibrary("libnone.so.0"); err == nil || !strings.Contains(err.Error(), "libnone.so.0") {
		t.Errorf("findLibrary(libnone.so.0) = %v, want an error with the library's name", err)
	}
}
