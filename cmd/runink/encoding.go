package main

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/runink/runink/internal/errs"
)

// blameEncoding names the flag or argument for which a request could not be encoded. They are not checked beforehand,
// because the name of a local file may have any bytes.
func blameEncoding(c *cobra.Command, err error) error {
	if !strings.Contains(err.Error(), "invalid UTF-8") { // gRPC keeps only the text of the encoder's error
		return err
	}
	check := func(name, value string) {
		if !utf8.ValidString(value) {
			err = errs.E(errs.Invalid, "", "%.80q is not UTF-8", value).WithField(name).WithHint("set the terminal to UTF-8, or convert the text with iconv")
		}
	}
	for i, arg := range c.Flags().Args() {
		check(fmt.Sprintf("argument %d", i+1), arg)
	}
	c.Flags().Visit(func(f *pflag.Flag) { check("--"+f.Name, f.Value.String()) })
	return err
}
