package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// recentCommits is the distance from HEAD to the default base. CI does not know which commit it tested last, and gets
// many commits at once.
const recentCommits = 100

// history is what git says about the changes since a base commit.
type history struct {
	head    string
	commits []string // the base, and its descendants up to head
	files   []string // those that differ from the base in the working tree
}

// readHistory reads the history since base, which may be empty for the default.
func readHistory(ctx context.Context, root, base string) (history, error) {
	out, err := git(ctx, root, "rev-list", "--first-parent", "--max-count="+strconv.Itoa(recentCommits+1), "HEAD")
	if err != nil {
		return history{}, err
	}
	recent := strings.Fields(out)
	if base == "" {
		base = recent[len(recent)-1]
	}
	out, err = git(ctx, root, "rev-parse", "--verify", "--end-of-options", base+"^{commit}")
	if err != nil {
		return history{}, fmt.Errorf("-since: %q is not a commit: %w", base, err)
	}
	base = strings.TrimSpace(out)
	descendants, err := git(ctx, root, "rev-list", "--ancestry-path", base+"..HEAD")
	if err != nil {
		return history{}, err
	}
	changed, err := git(ctx, root, "diff", "-z", "--name-only", "--no-renames", base, "--")
	if err != nil {
		return history{}, err
	}
	untracked, err := git(ctx, root, "ls-files", "-z", "--others", "--exclude-standard")
	if err != nil {
		return history{}, err
	}
	return history{head: recent[0], commits: append(strings.Fields(descendants), base), files: splitAtNUL(changed + untracked)}, nil
}

func splitAtNUL(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == 0 })
}

// includes reports whether an abbreviated commit is the base or a later one.
func (h history) includes(commit string) bool {
	return commit != "" && slices.ContainsFunc(h.commits, func(full string) bool { return strings.HasPrefix(full, commit) })
}

// touches reports whether a file that the test covers has changed.
func (h history) touches(l longTest) bool {
	for _, pattern := range l.covers {
		if slices.ContainsFunc(h.files, func(file string) bool { return covered(pattern, file) }) {
			return true
		}
	}
	return false
}
