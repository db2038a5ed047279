package job

import (
	"slices"
	"strings"
	"testing"
)

func TestProfileDevices(t *testing.T) {
	got, err := profileDevices([]string{"/dev/*random", "/dev/zero"}, []string{"/dev/urandom"})
	if slices.Sort(got); err != nil || !slices.Contains(got, "/dev/random") || !slices.Contains(got, "/dev/zero") || slices.Contains(got, "/dev/urandom") {
		t.Errorf("got %q and %v, want the matches without the excluded device", got, err)
	}
	for _, pattern := range []string{"/dev/no-such-fabric*", t.TempDir(), "/dev/fd", "/dev/p?s"} {
		if _, err := profileDevices([]string{"/dev/zero", pattern}, nil); err == nil || !strings.Contains(err.Error(), pattern) {
			t.Errorf("%s: got %v, want an error that names the pattern", pattern, err)
		}
	}
}
