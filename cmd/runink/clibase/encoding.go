package clibase

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/runink/runink/internal/errs"
)

// explainEncodingError replaces a gRPC encoding error with an error that names the flag or argument that is not
// valid UTF-8. Values are not validated in advance, because a local file name may contain any bytes.
func explainEncodingError(c *cobra.Command, err error) error {
	if !strings.Contains(err.Error(), "invalid UTF-8") { // gRPC preserves only the text of the encoder's error
		return err
	}
	check := func(name, value string) {
		if !utf8.ValidString(value) {
			err = errs.E(errs.Invalid, "", "%.80q is not valid UTF-8", value).WithField(name).WithHint("set the terminal to UTF-8, or convert the text with iconv")
		}
	}
	for i, arg := range c.Flags().Args() {
		check(fmt.Sprintf("argument %d", i+1), arg)
	}
	c.Flags().Visit(func(f *pflag.Flag) { check("--"+f.Name, f.Value.String()) })
	return err
}
