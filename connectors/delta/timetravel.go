package delta

import (
	"context"
	"maps"
	"math"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/sdk/connector"
)

// Options of @source.
const (
	optionVersion = "version"
	optionAsOf    = "as_of"
	optionZone    = "partition_zone"
)

const latest = math.MaxInt64

// target is the state of the table that the user asks for.
type target struct {
	version int64
	asOf    *time.Time
}

func parseTarget(options map[string]string) (target, error) {
	version, hasVersion := options[optionVersion]
	asOf, hasTime := options[optionAsOf]
	switch {
	case hasVersion && hasTime:
		return target{}, connector.InvalidField(optionAsOf, "remove one of them", "version and as_of cannot be combined")
	case hasVersion:
		n, err := strconv.ParseUint(version, 10, 62)
		if err != nil {
			return target{}, connector.InvalidField(optionVersion, "use a number such as 12", "%q is not a version", version)
		}
		return target{version: int64(n)}, nil
	case hasTime:
		t, err := text.Time([]byte(asOf), "")
		if err != nil {
			return target{}, connector.InvalidField(optionAsOf, "use the form 2024-05-31T08:15:00Z", "%q is not a timestamp", asOf)
		}
		return target{asOf: &t}, nil
	}
	return target{version: latest}, nil
}

// selectVersion returns the version that the options ask for, which may be latest.
func (t *table) selectVersion(ctx context.Context, options map[string]string) (int64, error) {
	want, err := parseTarget(options)
	if err != nil || want.asOf == nil {
		return want.version, err
	}
	current, err := t.replay(ctx, latest)
	if err != nil {
		return 0, err
	}
	stampedFrom, err := current.metadata.firstStampedVersion()
	if err != nil {
		return 0, err
	}
	log, err := t.listLog(ctx, 0)
	if err != nil {
		return 0, err
	}
	versions := slices.Sorted(maps.Keys(log.commits))
	boundary, _ := slices.BinarySearch(versions, stampedFrom)
	unstamped, stamped := versions[:boundary], versions[boundary:]
	n := sort.Search(len(stamped), func(i int) bool {
		var at int64
		if err == nil {
			at, err = t.inCommitTimestamp(ctx, log.commits[stamped[i]])
		}
		return at > want.asOf.UnixMilli()
	})
	if err != nil {
		return 0, err
	}
	if n > 0 {
		return stamped[n-1], nil
	}
	for n < len(unstamped) && log.commits[unstamped[n]].modified.UnixMilli() <= want.asOf.UnixMilli() {
		n++
	}
	if n == 0 {
		return 0, connector.InvalidField(optionAsOf, "choose a later time, or use version=; copying a table changes the times of its commits",
			"the table's log has no commit at or before %s: the table is newer, or that part of its log has expired", options[optionAsOf])
	}
	return unstamped[n-1], nil
}

// firstStampedVersion returns the version from which commits record their time. Before it, the file's time applies.
func (m *metadata) firstStampedVersion() (int64, error) {
	if m.setting("delta.enableInCommitTimestamps") != "true" {
		return latest, nil
	}
	if from := m.setting("delta.inCommitTimestampEnablementVersion"); from != "" {
		return strconv.ParseInt(from, 10, 64)
	}
	return 0, nil
}

func (t *table) inCommitTimestamp(ctx context.Context, commit logFile) (millis int64, err error) {
	err = t.readActions(ctx, commit, func(a *action) error {
		millis = max(millis, a.CommitInfo.InCommitTimestamp)
		return nil
	})
	if err == nil && millis == 0 {
		err = errCorrupt("%s has no inCommitTimestamp", commit.location)
	}
	return millis, err
}
