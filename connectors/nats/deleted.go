package nats

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// warnAboutDeleted is called when the follower skips sequence numbers. If the skipped numbers may belong to deleted
// messages of the followed subject, it prints a warning, at most once. Deleted messages are not an error, because
// some streams keep only the latest message per subject by design.
func (f *follower) warnAboutDeleted(info *jetstream.StreamInfo) {
	if f.warned || info.State.NumDeleted == 0 || isQueue(info) {
		return
	}
	config := info.Config
	if !f.readsAll(info) && config.MaxMsgsPerSubject <= 0 && !config.AllowRollup {
		return // The skipped messages most likely belong to other subjects.
	}
	f.warned = true
	fmt.Fprintf(os.Stderr, "warning: stream %s has deleted messages, which may include unread messages of subject %s. If the pipeline needs "+
		"every message, raise max_msgs_per_subject, and do not roll up, purge or delete unread messages\n", config.Name, f.subject)
}

// readsAll reports whether the source reads every subject that a stream listens on.
func (p *parsedEndpoint) readsAll(info *jetstream.StreamInfo) bool {
	subjects := info.Config.Subjects
	return len(subjects) > 0 && !slices.ContainsFunc(subjects, func(s string) bool { return !covers(p.subject, s) })
}

// covers reports whether pattern matches every subject that subpattern matches.
func covers(pattern, subpattern string) bool {
	patternTokens, subTokens := strings.Split(pattern, "."), strings.Split(subpattern, ".")
	for i, token := range patternTokens {
		switch {
		case i == len(subTokens):
			return false
		case token == ">":
			return true
		case subTokens[i] == ">", token != "*" && token != subTokens[i]:
			return false
		}
	}
	return len(patternTokens) == len(subTokens)
}
