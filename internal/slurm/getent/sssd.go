package getent

import (
	"context"
	"os/exec"
	"strings"
)

// sssdIsOnline reports whether SSSD confirms that it reaches the servers of all its domains. It cannot if sssctl is
// missing, or if the caller is not root.
func sssdIsOnline(ctx context.Context) bool {
	sssctl := func(args ...string) string {
		cmd := exec.CommandContext(ctx, "sssctl", args...)
		cmd.Env = append(cmd.Environ(), "LC_ALL=C")
		out, err := cmd.Output()
		if err != nil {
			return ""
		}
		return string(out)
	}
	domains := strings.Fields(sssctl("domain-list"))
	for _, domain := range domains {
		if !strings.Contains(sssctl("domain-status", domain, "--online"), "Online status: Online") {
			return false
		}
	}
	return len(domains) > 0
}
