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
	if _, _, _, err := parse([]string{"-help"}, &help); !errors.Is(err, flag.ErrHelp) {
		t.Fatal(err)
	}
	helptest.Examples(t, "example-tickets", help.String(), func(args []string) ([]string, error) {
		_, _, rest, err := parse(args, io.Discard)
		return rest, err
	})
}
