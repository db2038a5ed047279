package host

import (
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// SecurityModules returns what an operator should know about SELinux and AppArmor on this host. root is the host's root
// directory. A blocking problem would keep the units from starting. programs are the binaries that the units run.
func SecurityModules(root string, programs []string) (blocking, warnings []Problem) {
	hostPath := func(name string) string { return filepath.Join(root, name) }
	if readLine(hostPath("/sys/fs/selinux/enforce")) == "1" {
		for _, program := range programs {
			if p := selinuxLabelProblem(program, selinuxLabel(hostPath(program))); p != nil {
				blocking = append(blocking, *p)
			}
		}
		warnings = append(warnings, Problem{
			"SELinux", "SELinux is enforcing, and Runink has no policy: its services run unconfined, and a stricter policy may deny their mounts",
			"if a unit or a job fails, look for denials with `ausearch -m avc -ts recent`",
		})
	}
	if readLine(hostPath("/sys/module/apparmor/parameters/enabled")) != "Y" {
		return blocking, warnings
	}
	if profile := readLine(hostPath("/proc/self/attr/apparmor/current")); strings.HasSuffix(profile, "(enforce)") {
		warnings = append(warnings, Problem{
			"AppArmor profile", "this command is confined by the AppArmor profile " + profile + ", which may deny the keeper's mounts and namespaces",
			"if a unit or a job fails, look for denials with `journalctl -k -g apparmor`",
		})
	}
	if readLine(hostPath("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")) == "1" {
		warnings = append(warnings, Problem{
			"AppArmor", "AppArmor restricts the user namespaces of ordinary users, which `runink dev` and partitions with --user-namespaces need",
			"if you use those, run sysctl kernel.apparmor_restrict_unprivileged_userns=0, and add the setting to /etc/sysctl.d",
		})
	}
	return blocking, warnings
}

// selinuxLabel returns a file's security context, or "" if it cannot be read.
func selinuxLabel(file string) string {
	buffer := make([]byte, 256)
	n, err := unix.Getxattr(file, "security.selinux", buffer)
	if err != nil {
		return ""
	}
	return strings.TrimRight(string(buffer[:n]), "\x00")
}

// selinuxLabelProblem detects a binary that has kept the label of a download, as it does after mv. The targeted policy
// does not let systemd execute such a file.
func selinuxLabelProblem(program, label string) *Problem {
	parts := strings.Split(label, ":") // user, role, type and level
	if len(parts) < 3 || !slices.Contains([]string{"user_home_t", "admin_home_t", "user_tmp_t", "tmp_t", "unlabeled_t", "default_t"}, parts[2]) {
		return nil
	}
	return &Problem{"SELinux label", program + " has the SELinux type " + parts[2] + ", which systemd may not execute", "run restorecon " + program}
}
