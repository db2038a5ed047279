// Package kmod loads the kernel modules that only some nodes need, when they first need them. The image has no modprobe that
// the kernel could ask, and loading all of them would more than double the time that a boot spends on modules.
package kmod

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Group names the modules for one purpose. Package image says which they are.
type Group string

// The groups.
const (
	Links   Group = "links"   // bonds and VLANs
	Volumes Group = "volumes" // the files of systems and extensions
	Jobs    Group = "jobs"    // all else that a job may use
	NFS     Group = "nfs"
)

// Index is the file beside the image's modules that has a line "GROUP FILE [PARAMETER…]" for each module of a group, in the
// order in which they are loaded.
const Index = "modules.groups"

// loaded has the groups that this process has loaded.
var loaded sync.Map

// Load loads a group. It does nothing on an ordinary host, whose kernel finds its own modules. It is safe for concurrent use.
func Load(g Group) error {
	if _, done := loaded.Load(g); done {
		return nil
	}
	if err := load(folder(), g, insert); err != nil {
		return fmt.Errorf("load the kernel modules for %s: %w", g, err)
	}
	loaded.Store(g, nil)
	return nil
}

// OnImage reports whether this machine has the groups.
func OnImage() bool {
	_, err := os.Stat(filepath.Join(folder(), Index))
	return err == nil
}

func folder() string {
	var u unix.Utsname
	_ = unix.Uname(&u) // It fails only for a bad pointer.
	return filepath.Join("/lib/modules", unix.ByteSliceToString(u.Release[:]))
}

func load(dir string, g Group, insert func(file, parameters string) error) error {
	index, err := os.ReadFile(filepath.Join(dir, Index))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	for line := range strings.Lines(string(index)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == string(g) {
			if err := insert(filepath.Join(dir, f[1]), strings.Join(f[2:], " ")); err != nil {
				return fmt.Errorf("%s: %w", f[1], err)
			}
		}
	}
	return nil
}

func insert(file, parameters string) error {
	// The kernel would check the signature before it notices that it has the module.
	name := strings.ReplaceAll(strings.TrimSuffix(filepath.Base(file), ".ko"), "-", "_")
	if state, err := os.ReadFile("/sys/module/" + name + "/initstate"); err == nil && string(state) == "live\n" {
		return nil
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		switch err := unix.FinitModule(int(f.Fd()), parameters, 0); err {
		case unix.EINTR:
		case unix.EEXIST:
			return nil
		default:
			return err
		}
	}
}
