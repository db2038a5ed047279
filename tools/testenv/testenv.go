// Package testenv lets a test declare what it needs beyond Go and an ordinary user's permissions.
//
// `go test -short` skips such a test and names the need. The choice depends only on that flag, so the short tests are
// the same on every machine. Without -short, this package skips nothing.
//
// After the short tests, tools/testall runs only what they skipped. A test must therefore not use testing.Short to do
// less. Instead, it puts its further cases in subtests that call Needs.
package testenv

import (
	"flag"
	"os"
	"strconv"
	"testing"
)

// Needs that many tests share. Any other need is the name of a program or server.
const (
	Root = "root"
	// Shell is /bin/sh, and the basic programs that scripts use, such as cat and sleep.
	Shell = "a shell"
	Image = "the image and QEMU"
	// Time is the need of a test that takes more than a few seconds.
	Time = "more time"
)

// Needs skips the test if -short is set.
func Needs(t testing.TB, need string) {
	t.Helper()
	if testing.Short() {
		t.Skipf("needs %s; `make test` runs it", need)
	}
}

// Short reports whether -short is set. Unlike testing.Short, it can be called from TestMain before m.Run, to omit
// setup that only the skipped tests use.
func Short() bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return testing.Short()
}

// Uint returns the number in an environment variable, or fallback if the variable is empty.
func Uint(t testing.TB, name string, fallback uint64) uint64 {
	t.Helper()
	if os.Getenv(name) == "" {
		return fallback
	}
	n, err := strconv.ParseUint(os.Getenv(name), 10, 64)
	if err != nil {
		t.Fatalf("%s must be a non-negative integer: %v", name, err)
	}
	return n
}
