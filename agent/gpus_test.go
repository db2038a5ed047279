package agent

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestGPUsOfASystem(t *testing.T) {
	system, machine := t.TempDir(), fstest.MapFS{}
	list := func(text string) {
		t.Helper()
		if err := errors.Join(os.MkdirAll(system+"/etc/runink", 0o755), os.WriteFile(system+"/etc/runink/gpus", []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	a := testAgent(t, nil, fakeNetwork{})
	a.gpus.Machine, a.gpus.Settings = machine, t.TempDir()
	a.gpus.SystemRoots = func() []string { return []string{system} }
	expectGPUs := func(when, want string) {
		t.Helper()
		a.gpus.Scan()
		if got := fmt.Sprint(a.gpus.Kinds(), a.gpus.Err()); !strings.HasPrefix(got, want) {
			t.Errorf("%s: GPUs = %s, want %s", when, got, want)
		}
	}
	list("a /dev/a\nb /dev/b\nc /dev/c\n")
	machine["dev/b"] = &fstest.MapFile{}
	expectGPUs("as a control node", "[] <nil>")
	a.gpus.TrustSystems = true
	expectGPUs("with one device file", "[b] <nil>")
	a.attempts["r/s@1"] = &attempt{gpus: []int32{0}}
	machine["dev/c"] = &fstest.MapFile{}
	expectGPUs("with a card added while a job runs", "[b c] <nil>")
	machine["dev/a"] = &fstest.MapFile{}
	expectGPUs("while a job relies on the numbers", "[b c] <nil>")
	clear(a.attempts)
	expectGPUs("after the job", "[a b c] <nil>")
	list("/dev/a\n")
	expectGPUs("with an invalid list", "[a b c] /etc/runink/gpus:1: expected")
}
