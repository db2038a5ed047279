package fence

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// Policies is a directory with the policy of each slice, by the name of the slice's cgroup. A cgroup without an entry
// has the zero Policy.
type Policies string

// PoliciesOf returns the directory that belongs to a deadline file.
func PoliciesOf(deadlineFile string) Policies { return Policies(deadlineFile + ".d") }

// Reset leaves the directory existing and empty.
func (d Policies) Reset() error {
	if err := os.RemoveAll(string(d)); err != nil {
		return err
	}
	return os.Mkdir(string(d), 0o700)
}

// Save stores a policy. Call it before the slice runs.
func (d Policies) Save(group string, p Policy) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(string(d), group), data, 0o600)
}

// Remove deletes a policy, if there is one.
func (d Policies) Remove(group string) error {
	return ignoreRemoved(os.Remove(filepath.Join(string(d), group)))
}

func (d Policies) load(group string) (Policy, error) {
	data, err := os.ReadFile(filepath.Join(string(d), group))
	if err != nil {
		return Policy{}, ignoreRemoved(err)
	}
	var p Policy
	if err := json.Unmarshal(data, &p); err != nil {
		return Policy{}, errs.E(errs.Corrupt, "read the policy of "+group, "%w", err)
	}
	return p, nil
}

// group is the cgroup of a slice that has processes.
type group struct {
	dir    string
	policy Policy
	frozen bool
}

// liveGroups returns the populated leaves below dir. It returns the groups that it could read even with an error. A
// group whose policy is unreadable has the zero Policy, which is the strictest.
func (d Policies) liveGroups(dir string) ([]group, error) {
	populated, frozen, err := ReadEvents(dir)
	if err != nil || !populated {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, ignoreRemoved(err)
	}
	var groups []group
	isLeaf := true
	for _, e := range entries {
		if e.IsDir() {
			isLeaf = false
			below, belowErr := d.liveGroups(filepath.Join(dir, e.Name()))
			groups = append(groups, below...)
			err = errors.Join(err, belowErr)
		}
	}
	if !isLeaf {
		return groups, err
	}
	policy, err := d.load(filepath.Base(dir))
	return []group{{dir, policy, frozen}}, err
}

// NeedsReboot reports whether an exclusive slice below the cgroup herds is neither dead nor frozen. It returns true
// with any error.
func (d Policies) NeedsReboot(herds string) (bool, error) {
	groups, err := d.liveGroups(herds)
	for _, g := range groups {
		if g.policy.Exclusive() && !g.frozen {
			return true, err
		}
	}
	return err != nil, err
}

// ReadEvents reports whether a cgroup has processes, and whether all of them are frozen (cgroup-v2.rst,
// cgroup.events). A cgroup that does not exist counts as empty.
func ReadEvents(dir string) (populated, frozen bool, err error) {
	data, err := os.ReadFile(filepath.Join(dir, "cgroup.events"))
	if err != nil {
		return false, false, ignoreRemoved(err)
	}
	text := string(data)
	if !strings.Contains(text, "populated ") {
		return false, false, errs.E(errs.Corrupt, "read cgroup.events", "%s has no \"populated\" line", dir)
	}
	return !strings.Contains(text, "populated 0"), strings.Contains(text, "frozen 1"), nil
}

// trigger writes 1 to a control file of a cgroup, unless the cgroup has been removed.
func trigger(dir, file string) error {
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY, 0)
	if err != nil {
		return ignoreRemoved(err)
	}
	_, err = f.WriteString("1")
	return errors.Join(ignoreRemoved(err), f.Close())
}

func ignoreRemoved(err error) error {
	if errs.IsAny(err, fs.ErrNotExist, unix.ENODEV) {
		return nil
	}
	return err
}
