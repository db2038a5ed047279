package engine

import (
	"os"
	"path/filepath"
	"strings"
)

// linkTarget returns the path that a symbolic link leads to, or "" for another file. The target need not exist, because a log is
// missing for a while after its rotation.
func linkTarget(path string) (target string) {
	for range maxLinks {
		to, err := os.Readlink(path)
		if err != nil {
			break
		}
		dir, base := filepath.Split(to)
		if !filepath.IsAbs(to) {
			dir = filepath.Dir(path) + "/" + dir // Join would resolve ".." without regard to links.
		}
		if dir, err = filepath.EvalSymlinks(dir); err != nil {
			return ""
		}
		path = filepath.Join(dir, base)
		target = path
	}
	return target
}

// withRotatedTargets adds the rotated files beside the targets of the links among some paths to a listing.
func withRotatedTargets(files []folderFile, paths []string) ([]folderFile, error) {
	targets := map[string]string{}
	for _, path := range paths {
		if target := linkTarget(path); target != "" {
			targets[path] = target
		}
	}
	if len(targets) == 0 {
		return files, nil
	}
	listed := make(map[string]bool, len(files))
	for i, f := range files {
		listed[f.id], files[i].link = true, targets[f.path] != ""
	}
	folders := map[string]map[string][]string{}
	for _, link := range paths {
		if targets[link] == "" {
			continue
		}
		dir, log := filepath.Split(targets[link])
		if folders[dir] == nil {
			folders[dir] = rotatedIn(dir)
		}
		for _, name := range folders[dir][log] {
			f, err := statFile(dir + name)
			if err != nil {
				return nil, err
			}
			if f.id != "" && !listed[f.id] {
				listed[f.id], f.beside, f.alias = true, true, aliasOf(name, log, link)
				files = append(files, f)
			}
		}
	}
	return files, nil
}

// rotatedIn returns the names of rotated files in a folder, by the name of their log. It is best effort, because a user may
// have the right to read a log but not to list its folder.
func rotatedIn(dir string) map[string][]string {
	byLog := map[string][]string{}
	entries, _ := os.ReadDir(filepath.Clean(dir))
	for _, e := range entries {
		n := parseLogName(e.Name())
		for _, log := range []string{n.series(), n.infixed, n.plain} {
			if log != "" && log != e.Name() {
				byLog[log] = append(byLog[log], e.Name())
			}
		}
	}
	return byLog
}

// aliasOf returns the path that a rotated file of a log would have if the link to that log had been rotated.
func aliasOf(rotated, log, link string) string {
	n := parseLogName(rotated)
	if n.infixed != log {
		return link + strings.TrimPrefix(rotated, log)
	}
	stamp := n.plain[len(log)-len(filepath.Ext(log)) : len(n.plain)-len(filepath.Ext(log))]
	return strings.TrimSuffix(link, filepath.Ext(link)) + stamp + filepath.Ext(link) + rotated[len(n.plain):]
}
