package pack

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/system"
)

// firstUser is the least id of a person or of a group of people.
const firstUser = 1000

// content says what a system takes of a folder. Paths are relative to that folder.
type content struct {
	digest  string
	others  []string // what is no part of a system
	private []string // what only root or a system group can read
	missing []string // pseudo file definitions of mksquashfs
	hooks   bool
}

// survey walks the folders that jobs see. Without owners, all files count as root's.
func survey(folder string, owners bool) (*content, error) {
	c, sum, has := &content{}, sha256.New(), map[string]bool{}
	err := fs.WalkDir(os.DirFS(folder), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		skip := func(list *[]string) error {
			if *list = append(*list, name); d.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if !strings.Contains(name, "/") && !slices.Contains(system.Folders(), "/"+name) || d.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 {
			return skip(&c.others)
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		hook := "/"+path.Dir(name) == system.HookDir && slices.Contains([]string{system.Health, system.Prolog, system.Epilog}, d.Name())
		if !hook && "/"+name != system.HookDir && !usersRead(info, owners) {
			return skip(&c.private)
		}
		if c.hooks = c.hooks || hook; strings.Count(name, "/") <= 2 {
			has[name] = true
		}
		st := info.Sys().(*syscall.Stat_t)
		fmt.Fprintf(sum, "%q %d %d %d %d %v\n", name, st.Mode, st.Uid, st.Gid, st.Size, st.Ctim)
		return nil
	})
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%s: %w", folder, err).WithHint("run the command as a user who can read the whole system")
	}
	if !has["etc"] || !has["bin/sh"] && !has["usr/bin/sh"] {
		return nil, errs.E(errs.Invalid, op, "it has no /etc or no /bin/sh").WithHint("name the root of a Linux distribution; jobs are shell scripts")
	}
	// Hooks get the node's folders there, and jobs get these files with lines added.
	for _, dir := range []string{"dev", "proc", "run", "sys", "tmp"} {
		c.missing = append(c.missing, dir+" d 755 0 0")
	}
	for _, file := range []string{"etc/group", "etc/hosts", "etc/passwd", "etc/profile", "etc/resolv.conf"} {
		if !has[file] {
			c.missing = append(c.missing, file+" f 644 0 0 true")
		}
	}
	c.digest = fmt.Sprintf("folder-%x", sum.Sum(nil))
	return c, nil
}

// usersRead reports whether some user's job could read a file, or enter a folder.
func usersRead(info fs.FileInfo, owners bool) bool {
	st, bit := info.Sys().(*syscall.Stat_t), uint32(0o4)
	if info.IsDir() {
		bit = 0o1
	}
	return st.Mode&bit != 0 || owners && (st.Gid >= firstUser && st.Mode&(bit<<3) != 0 || st.Uid >= firstUser)
}

// exclusions returns the patterns for mksquashfs, one on each line. A line break in a name is matched by a wildcard.
func (c *content) exclusions() string {
	quote := strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "(", `\(`, "#", `\#`, " ", "[ ]", "\n", "?")
	var lines strings.Builder
	for _, name := range slices.Concat(c.others, c.private) {
		fmt.Fprintln(&lines, quote.Replace(filepath.ToSlash(name)))
	}
	return lines.String()
}
