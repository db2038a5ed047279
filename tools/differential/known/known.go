// Package known compares the failures of a generator's brief run with a committed file of known failures.
//
// The file lists bugs, not deliberate differences. A new failure fails the test, and so does an entry that now passes.
// Each line has the form "GROUP: MEMBER MEMBER …". Without failures there is no file.
package known

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Class names similar failures, such as Class{"abs refused", "uint64"}.
type Class struct {
	Group  string // must not contain ": "
	Member string // must not be empty, or contain white space
}

func (c Class) String() string { return c.Group + ": " + c.Member }

// Failures holds an example of each failing class.
type Failures map[Class]string

// Classes returns the classes in order.
func (f Failures) Classes() []Class {
	return slices.SortedFunc(maps.Keys(f), func(a, b Class) int {
		return cmp.Or(strings.Compare(a.Group, b.Group), strings.Compare(a.Member, b.Member))
	})
}

// Check returns an error that lists the differences between the failures and the file. If update is true, it rewrites
// the file instead.
func (f Failures) Check(file string, update bool) error {
	if update {
		return f.write(file)
	}
	listed, err := read(file)
	if err != nil {
		return err
	}
	var differences []string
	for _, c := range f.Classes() {
		if _, ok := listed[c]; !ok {
			differences = append(differences, fmt.Sprintf("new failure: %s\n\t%s", c, f[c]))
		}
		delete(listed, c)
	}
	for _, c := range listed.Classes() {
		differences = append(differences, fmt.Sprintf("no longer fails: %s", c))
	}
	if len(differences) == 0 {
		return nil
	}
	const maxShown = 100
	return fmt.Errorf("%d differences from %s; fix the new failures, then run the test with -update\n%s",
		len(differences), file, strings.Join(differences[:min(len(differences), maxShown)], "\n"))
}

func read(file string) (Failures, error) {
	text, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	listed := Failures{}
	for line := range strings.Lines(string(text)) {
		group, members, ok := strings.Cut(line, ": ")
		if !ok {
			return nil, fmt.Errorf("%s: line %q does not have the form GROUP: MEMBERS", file, line)
		}
		for member := range strings.FieldsSeq(members) {
			listed[Class{group, member}] = ""
		}
	}
	return listed, nil
}

func (f Failures) write(file string) error {
	if len(f) == 0 {
		if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	members := map[string][]string{}
	for _, c := range f.Classes() {
		members[c.Group] = append(members[c.Group], c.Member)
	}
	var text []byte
	for _, group := range slices.Sorted(maps.Keys(members)) {
		text = fmt.Appendf(text, "%s: %s\n", group, strings.Join(members[group], " "))
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}
