package delta

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

type protocol struct {
	MinReaderVersion int
	ReaderFeatures   []string
}

// knownFeatures lists the supported reader features.
var knownFeatures = []string{
	"columnMapping", "deletionVectors", "timestampNtz", "typeWidening", "typeWidening-preview", "v2Checkpoint",
	"vacuumProtocolCheck", "variantType", "variantType-preview",
}

func (p *protocol) check() error {
	if p.MinReaderVersion < 1 || p.MinReaderVersion > 3 {
		return errUnsupported("reader version %d", p.MinReaderVersion)
	}
	unknown := slicesx.Without(p.ReaderFeatures, func(name string) bool { return slices.Contains(knownFeatures, name) })
	if len(unknown) > 0 {
		return errUnsupported("the reader feature %s", strings.Join(unknown, " and "))
	}
	return nil
}

// supportsColumnMapping reports whether delta.columnMapping.mode applies. See "Column Mapping" in PROTOCOL.md.
func (p *protocol) supportsColumnMapping() bool {
	return p.MinReaderVersion == 2 || p.MinReaderVersion > 2 && slices.Contains(p.ReaderFeatures, "columnMapping")
}

func errUnsupported(format string, args ...any) error {
	return connector.Invalid("copy the rows to a table that does not need it, or export them as Parquet files", "the table needs "+format+", which is not supported", args...)
}
