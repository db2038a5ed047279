package buildinfo

import "testing"

func TestVersionOf(t *testing.T) {
	for _, c := range []struct{ name, module, want string }{
		{"no module", "", Devel},
		{"no version control", "(devel)", Devel},
		{"no tag", "v0.0.0-20260102030405-0123456789ab", Devel + ".20260102030405-0123456789ab"},
		{"modified files", "v0.0.0-20260102030405-0123456789ab+dirty", Devel + ".20260102030405-0123456789ab+dirty"},
		{"a tag", "v0.7.1", "v0.7.1"},
		{"after a tag", "v0.7.2-0.20260102030405-0123456789ab", "v0.7.2-0.20260102030405-0123456789ab"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := versionOf(c.module); got != c.want {
				t.Errorf("versionOf(%q) = %q, want %q", c.module, got, c.want)
			}
		})
	}
}
