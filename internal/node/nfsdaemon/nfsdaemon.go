// Package nfsdaemon knows which NFS mount options need a daemon in user space. Without that daemon, the kernel's mount
// hangs, or fails with an error that does not name the cause.
package nfsdaemon

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/runink/runink/internal/feature"
)

// Daemon is a program to which the kernel's NFS client hands a part of its work.
type Daemon struct {
	Name    string // of its process
	Feature string // that a node announces if the daemon is running
}

var (
	gssd  = Daemon{"rpc.gssd", feature.NodeKerberos}
	tlshd = Daemon{"tlshd", feature.NodeTLS}
)

// Need is an option and the daemon that it needs.
type Need struct {
	Option string
	Daemon
}

// Needs returns the daemons for a comma-separated list of options from nfs(5).
func Needs(options string) (needs []Need) {
	for option := range strings.SplitSeq(options, ",") {
		key, value, _ := strings.Cut(option, "=")
		// The client negotiates among several flavours, so it needs Kerberos only if there is no other.
		isOther := func(flavour string) bool { return !strings.HasPrefix(flavour, "krb5") }
		if key == "sec" && !slices.ContainsFunc(strings.Split(value, ":"), isOther) {
			needs = append(needs, Need{option, gssd})
		} else if key == "xprtsec" && value != "none" {
			needs = append(needs, Need{option, tlshd})
		}
	}
	return needs
}

// Running returns the daemons that have a process on the machine with the given root file system.
func Running(root fs.FS) (running []Daemon) {
	files, _ := fs.Glob(root, "proc/[0-9]*/comm") // Glob fails only on a malformed pattern
	names := map[string]bool{}
	for _, file := range files {
		if name, err := fs.ReadFile(root, file); err == nil { // otherwise, the process has exited
			names[strings.TrimSpace(string(name))] = true
		}
	}
	return slices.DeleteFunc([]Daemon{gssd, tlshd}, func(d Daemon) bool { return !names[d.Name] })
}
