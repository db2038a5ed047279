package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// recentWork is how much older than HEAD the default base is. CI does not know which commit it tested last, and gets
// the commits of several hours at once.
const recentWork = 6 * time.Hour

// history is what git says about the changes since a base commit.
type history struct {
	head    string
	commits []string // the base, and its descendants up to head
	files   []string // those that differ from the base in the working tree
}

// readHistory reads the history since base, which may be empty for the default.
func readHistory(ctx context.Context, root, base string) (history, error) {
	out, err := git(ctx, root, "log", "--first-parent", "--format=%H %ct")
	if err != nil {
		return history{}, err
	}
	head, _, _ := strings.Cut(out, " ")
	if base == "" {
		if base, err = defaultBase(out); err != nil {
			return history{}, err
		}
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
	return history{head: head, commits: append(strings.Fields(descendants), base), files: splitAtNUL(changed + untracked)}, nil
}

// defaultBase returns the latest commit that is recentWork older than HEAD, or else the first commit. Each line of
// log has a commit and its time, starting with HEAD.
func defaultBase(log string) (base string, err error) {
	var newest int64
	for line := range strings.Lines(log) {
		var seconds int64
		if _, err := fmt.Sscan(line, &base, &seconds); err != nil {
			return "", fmt.Errorf("read git's log: %q: %w", line, err)
		}
		newest = max(newest, seconds)
		if time.Duration(newest-seconds)*time.Second >= recentWork {
			break
		}
	}
	return base, nil
}

func splitAtNUL(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == 0 })
}

// includes reports whether an abbreviated commit is the base or a later one.
func (h history) includes(commit string) bool {
	return commit != "" && slices.ContainsFunc(h.commits, func(full string) bool { return strings.HasPrefix(full, commit) })
}

// touches reports whether a file that the task covers has changed.
func (h history) touches(k task) bool {
	for _, pattern := range k.covers {
		if slices.ContainsFunc(h.files, func(file string) bool { return covered(pattern, file) }) {
			return true
		}
	}
	return false
}
