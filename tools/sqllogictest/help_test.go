package main

import (
	"errors"
	"flag"
	"io"
	"strings"
	"testing"

	"github.com/runink/runink/tools/helptest"
)

func TestExamplesOfHelp(t *testing.T) {
	var help strings.Builder
	if _, _, err := parseFlags([]string{"-help"}, &help); !errors.Is(err, flag.ErrHelp) {
		t.Fatal(err)
	}
	helptest.Examples(t, "sqllogictest", help.String(), func(args []string) ([]string, error) {
		_, _, err := parseFlags(args, io.Discard)
		return nil, err
	})
}
