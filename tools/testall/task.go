package main

import (
	"slices"
	"strings"
)

// task is the unit that a run either starts or omits: one long test, or the tests of one package in another part.
type task struct {
	part, pkg string
	long      bool
	tests     []string // names of the top-level tests
	selection string   // value of go test's -run flag, if the task is only some of the package's tests
	covers    []string // relative to the repository root; see covered
	digest    string   // digest of the covered files in the working tree
}

// name returns the two words under which the task appears in results, costs and the record.
func (k task) name() string {
	if k.long {
		return k.pkg + " " + k.tests[0]
	}
	return prefixOf(k.part) + k.pkg
}

// prefixOf returns the prefix of a part's packages in the results. Long tests have none.
func prefixOf(part string) string { return "(" + part + ") " }

// owns reports whether a result belongs to the task. A package's own failure belongs to each of its long tests.
func (k task) owns(result string) bool {
	return result == k.name() || strings.HasPrefix(result, k.name()+" ") || k.long && result == k.pkg
}

// includes reports whether the task runs a test, which is named as in requiredTests.
func (k task) includes(name string) bool {
	return slices.ContainsFunc(k.tests, func(test string) bool { return name == test || name == k.name()+" "+test })
}

// packagesOf returns the tasks' packages as arguments of go test.
func packagesOf(tasks []task) []string {
	var pkgs []string
	for _, k := range tasks {
		if !slices.Contains(pkgs, "./"+k.pkg) {
			pkgs = append(pkgs, "./"+k.pkg)
		}
	}
	return pkgs
}

// exactly returns a regular expression for go test's -run flag that matches only these names.
func exactly(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }
