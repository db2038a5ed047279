// Package sqlexec replaces the process of a local `runink sql` with runink-sql, if that is installed. This saves the
// initialization of runink's other packages, which is a large part of the cost of a small query.
//
// Go initializes a package only after its imports, so this one must import nothing but os and syscall. Even strings
// would delay it. Without os, it could run a few packages earlier, but every command would then have to read its
// arguments from /proc. To see the order, run a query with GODEBUG=inittrace=1.
package sqlexec

import (
	"os"
	"syscall"
)

func init() {
	if !isLocalQuery(os.Args) {
		return
	}
	if path := findBinary(); path != "" {
		err := syscall.Exec(path, append([]string{path}, os.Args[2:]...), os.Environ())
		_, _ = os.Stderr.WriteString("warning: cannot start " + path + ": " + err.Error() + "\n") // runink runs the query itself
	}
}

// isLocalQuery reports whether a command line certainly needs neither a cluster nor the help, which lists the flags for
// a cluster. The program's name matters, because runink also runs as sbatch and srun.
func isLocalQuery(args []string) bool {
	if len(args) < 2 || args[1] != "sql" || args[0] != dirOf(args[0])+"runink" {
		return false
	}
	for _, arg := range args[2:] {
		for _, flag := range []string{"--herd", "--context", "--address", "--listen", "--help", "-h"} {
			if arg[:min(len(arg), len(flag))] == flag {
				return false
			}
		}
	}
	return true
}

// findBinary returns the path of runink-sql, or "". It ignores $PATH, which may lead to another release.
func findBinary() string {
	self, err := os.Executable()
	if err != nil {
		return ""
	}
	const executable = 1 // X_OK in access(2)
	for _, name := range []string{"runink-sql", "../lib/runink/runink-sql"} {
		if path := dirOf(self) + name; syscall.Access(path, executable) == nil {
			return path
		}
	}
	return ""
}

// dirOf returns path up to and including its last slash.
func dirOf(path string) string {
	for path != "" && path[len(path)-1] != '/' {
		path = path[:len(path)-1]
	}
	return path
}
