package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// The user, and the paths in the new root.
const (
	userID      = 1000
	home        = "/home/user"
	checkout    = home + "/runink"
	buildCache  = home + "/.cache/go-build"
	moduleCache = home + "/go/pkg/mod"
	goRoot      = "/usr/local/go"
)

// networkFiles let Go download modules.
var networkFiles = []string{"/etc/hosts", "/etc/resolv.conf", "/etc/ssl/certs/ca-certificates.crt"}

// writeFiles writes the part of the root that is not mounted.
func writeFiles(ctx context.Context, root string) error {
	if err := os.Chmod(root, 0o755); err != nil {
		return err
	}
	for _, dir := range []string{"/etc", "/tmp", buildCache, moduleCache} {
		if err := os.MkdirAll(root+dir, 0o755); err != nil {
			return err
		}
	}
	if err := os.Chmod(root+"/tmp", 0o777|fs.ModeSticky); err != nil {
		return err
	}
	accounts := map[string]string{
		"/etc/passwd": fmt.Sprintf("root:x:0:0::/root:\nuser:x:%d:%[1]d::%s:\n", userID, home),
		"/etc/group":  fmt.Sprintf("root:x:0:\nuser:x:%d:\n", userID),
	}
	for file, text := range accounts {
		if err := os.WriteFile(root+file, []byte(text), 0o644); err != nil {
			return err
		}
	}
	if err := copyFiles(root, networkFiles); err != nil {
		return err
	}
	list, err := exec.CommandContext(ctx, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		return fmt.Errorf("list the files of the checkout: %w", err)
	}
	if err := copyFiles(root+checkout, strings.FieldsFunc(string(list), func(r rune) bool { return r == 0 })); err != nil {
		return err
	}
	return filepath.WalkDir(root+home, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, userID, userID)
	})
}

// copyFiles copies files to the same paths below dir. It omits missing files, such as uncommitted deletions, and
// links to directories.
func copyFiles(dir string, files []string) error {
	for _, file := range files {
		info, err := os.Stat(file)
		if errors.Is(err, fs.ErrNotExist) || err == nil && info.IsDir() {
			continue
		}
		if err != nil {
			return err
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		target := filepath.Join(dir, file)
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(target, data, info.Mode().Perm()); err != nil {
			return err
		}
	}
	return nil
}
