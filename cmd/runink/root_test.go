package main

import "testing"

func TestCommandsAreTheSameInTheirOwnRoot(t *testing.T) {
	for _, args := range [][]string{{"sql"}, {"run"}} {
		alone, _, err := rootCmdFor(args).Find(args)
		if err != nil {
			t.Fatal(err)
		}
		amongAll, _, err := newRootCmd().Find(args)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := alone.UsageString(), amongAll.UsageString(); got != want {
			t.Errorf("the usage of %s is\n%s\nwant\n%s", args[0], got, want)
		}
	}
}
