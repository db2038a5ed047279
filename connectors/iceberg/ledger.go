package iceberg

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// A publication is recorded in a table property, in the same commit as its snapshot. The snapshot's summary alone would
// not do, because it disappears when the snapshot expires.
const (
	// propertyStream is followed by the series. Its value is the last publication's number and digest, and the ID and
	// sequence number of its snapshot.
	propertyStream = "runink.stream."
	// propertyRuns holds the digests of the last recentRuns publications that belong to no series.
	propertyRuns = "runink.publications"
	recentRuns   = 100

	summaryPublication = "runink.publication"
)

func digestOf(id string) string { return fmt.Sprintf("%.10x", sha256.Sum256([]byte(id))) }

// record adds a publication's record to the update that has its snapshot.
func (u *update) record(t *table, p connector.Publication) {
	s := u.snapshot
	s.Summary[summaryPublication] = p.ID
	if p.Series != "" {
		u.properties = map[string]string{propertyStream + p.Series: fmt.Sprintf("%d %s %d %d", p.Number, digestOf(p.ID), s.ID, s.SequenceNumber)}
		return
	}
	runs := append(strings.Fields(t.Properties[propertyRuns]), digestOf(p.ID))
	u.properties = map[string]string{propertyRuns: strings.Join(runs[max(0, len(runs)-recentRuns):], " ")}
}

// has reports whether the table has a publication. It fails if the table has lost earlier ones of the same series.
func (t *table) has(p connector.Publication) (bool, error) {
	if p.Series == "" {
		return slices.Contains(strings.Fields(t.Properties[propertyRuns]), digestOf(p.ID)) ||
			slices.ContainsFunc(t.Snapshots, func(s snapshot) bool { return s.Summary[summaryPublication] == p.ID }), nil
	}
	var number uint64
	var digest string
	if text, ok := t.Properties[propertyStream+p.Series]; ok {
		var id, sequence int64
		if _, err := fmt.Sscan(text, &number, &digest, &id, &sequence); err != nil {
			return false, corrupt("property %s: %w", propertyStream+p.Series, err)
		}
		if t.rolledBack(id, sequence) {
			return false, errLostPublications()
		}
	}
	if p.Lacks(number) {
		return false, errLostPublications()
	}
	p.ID = digestOf(p.ID)
	return p.Done(number, digest)
}

func errLostPublications() error {
	return connector.Invalid("restore the table's latest state, or empty the table and run the pipeline once with --reread",
		"the table has lost rows that this stream published: it was rolled back, restored or dropped")
}

// rolledBack reports whether a snapshot is known not to be in the history of the main branch.
func (t *table) rolledBack(id, sequence int64) bool {
	for s := range t.ancestry(t.current()) {
		if s.SequenceNumber <= sequence {
			return s.ID != id
		}
	}
	return t.current() == nil
}
