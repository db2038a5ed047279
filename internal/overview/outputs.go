package overview

import (
	"regexp"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

// placeholder matches a column or the file number in the URI of a sink.
var placeholder = regexp.MustCompile(`\{[^{}/]*\}`)

// ShowCommand returns the command that reads an output from its external system.
func ShowCommand(o *v1.RunOutput) string {
	return "runink show '" + strings.ReplaceAll(placeholder.ReplaceAllString(o.GetUri(), "*"), "'", `'\''`) + "'"
}
