package main

import (
	"flag"
	"io"
	"testing"

	"github.com/runink/runink/tools/helptest"
)

func TestExamplesOfHelp(t *testing.T) {
	helptest.Examples(t, "rpm", usage, func(args []string) ([]string, error) {
		_, set := flags(flag.ContinueOnError)
		set.SetOutput(io.Discard)
		err := set.Parse(args)
		return set.Args(), err
	})
}
