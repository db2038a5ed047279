package host

import (
	"slices"
	"testing"
)

func TestSecurityModules(t *testing.T) {
	const apparmor, restricted = "sys/module/apparmor/parameters/enabled", "proc/sys/kernel/apparmor_restrict_unprivileged_userns"
	for name, tt := range map[string]struct {
		files map[string]string
		want  []string
	}{
		"Debian":             {map[string]string{apparmor: "Y\n", "proc/self/attr/apparmor/current": "unconfined\n"}, nil},
		"Ubuntu":             {map[string]string{apparmor: "Y\n", restricted: "1\n"}, []string{"AppArmor"}},
		"AppArmor disabled":  {map[string]string{apparmor: "N\n", restricted: "1\n"}, nil},
		"confined":           {map[string]string{apparmor: "Y\n", "proc/self/attr/apparmor/current": "shell (enforce)\n"}, []string{"AppArmor profile"}},
		"SELinux enforcing":  {map[string]string{"sys/fs/selinux/enforce": "1"}, []string{"SELinux"}},
		"SELinux permissive": {map[string]string{"sys/fs/selinux/enforce": "0"}, nil},
	} {
		blocking, warnings := SecurityModules(fakeHostRoot(t, tt.files), []string{"/usr/bin/runink"})
		var got []string
		for _, p := range warnings {
			got = append(got, p.Name)
		}
		if len(blocking) > 0 || !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v and the warnings %q, want only %q", name, blocking, got, tt.want)
		}
	}
}

func TestSELinuxLabels(t *testing.T) {
	for label, blocks := range map[string]bool{"": false, "system_u:object_r:bin_t:s0": false, "unconfined_u:object_r:admin_home_t:s0": true} {
		if got := selinuxLabelProblem("/usr/local/bin/runink", label); (got != nil) != blocks {
			t.Errorf("%q: got %v", label, got)
		}
	}
}
