package iceberg

import (
	"context"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/lake"
)

// This file reads metadata that breaks the specification, but has only one possible meaning.

var longSnapshotID = regexp.MustCompile(`(snapshot-id"\s*:\s*)(\d{19,20})\b`)

// withSignedIDs replaces unsigned snapshot IDs by the signed numbers that have the same bits.
func withSignedIDs(text []byte) []byte {
	return longSnapshotID.ReplaceAllFunc(text, func(member []byte) []byte {
		parts := longSnapshotID.FindStringSubmatch(string(member))
		id, err := strconv.ParseUint(parts[2], 10, 64)
		if err != nil {
			return member
		}
		return strconv.AppendInt([]byte(parts[1]), int64(id), 10)
	})
}

// errUnsignedIDs refuses whatever needs the snapshot IDs in manifests, which cannot hold such numbers.
func errUnsignedIDs() error {
	return unsupported("writing or following a table whose snapshot IDs exceed 63 bits")
}

func isRelative(location string) bool {
	first, _, _ := strings.Cut(location, "/")
	return first != "" && !strings.HasSuffix(first, ":")
}

// findWorkDir returns the directory that the table's relative paths start from, or "" if it is unknown. root is the
// table's actual location.
func (t *table) findWorkDir(root string) string {
	recorded := []string{t.Location}
	if s := t.current(); s != nil {
		recorded = append(recorded, strings.TrimSuffix(s.ManifestList, "/metadata/"+path.Base(s.ManifestList)))
	}
	for _, location := range recorded {
		if dir, ok := strings.CutSuffix(root, "/"+path.Clean(location)); ok && isRelative(location) {
			return dir + "/"
		}
	}
	return ""
}

// sizeOf returns the size of a data file, which some manifests state wrongly. In S3, a request for each file would be
// slow, so the manifests are trusted if they are right about the first file.
//
// A file that is missing, or has another number of rows, keeps its recorded size. Reading it then fails with the cause,
// unless a filter skips it.
func (l *lister) sizeOf(ctx context.Context, f *liveFile) int64 {
	location, recorded := l.table.locate(f.FilePath()), f.FileSizeBytes()
	if _, local := lake.LocalPath(location); !local && len(l.splits) > 0 && !l.wrongSizes {
		return recorded
	}
	content, err := l.table.store.Open(ctx, location)
	if err != nil || content.Size() == recorded {
		return recorded
	}
	l.wrongSizes = true
	if file, err := openParquet(content); err != nil || file.NumRows() != f.Count() {
		return recorded
	}
	return content.Size()
}
