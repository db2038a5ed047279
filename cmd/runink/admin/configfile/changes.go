package configfile

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/anypb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// FormatChanges shows each changed record as it appears in a file, and marks the lines that are removed and added.
func FormatChanges(changes []*v1.ConfigurationChange) (string, error) {
	var out strings.Builder
	for _, c := range changes {
		before, err := recordLines(c.Before)
		if err != nil {
			return "", err
		}
		after, err := recordLines(c.After)
		if err != nil {
			return "", err
		}
		action := "change"
		switch {
		case c.Before == nil:
			action = "create"
		case c.After == nil:
			action = "delete"
		case slices.Equal(before, after):
			action = "change the secret of"
		}
		fmt.Fprintln(&out, strings.TrimSpace(action+" "+c.Section+" "+c.Name))
		writeLineDiff(&out, before, after)
	}
	return out.String(), nil
}

func recordLines(packed *anypb.Any) ([]string, error) {
	if packed == nil {
		return nil, nil
	}
	record, err := packed.UnmarshalNew()
	if err != nil {
		return nil, errs.E(errs.Unimplemented, "show changes", "%w", err).WithHint("use the runink binary of the cluster's release")
	}
	data, err := MarshalRecord(record)
	return slices.Collect(strings.Lines(string(data))), err
}

// writeLineDiff merges two versions of a record. Their keys are in the same order, so it needs no search for the
// shortest difference.
func writeLineDiff(out *strings.Builder, before, after []string) {
	for _, line := range before {
		at := slices.Index(after, line)
		if at < 0 {
			out.WriteString("  - " + line)
			continue
		}
		for _, added := range after[:at] {
			out.WriteString("  + " + added)
		}
		out.WriteString("    " + line)
		after = after[at+1:]
	}
	for _, added := range after {
		out.WriteString("  + " + added)
	}
}
