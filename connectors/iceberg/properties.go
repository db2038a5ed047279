package iceberg

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

const propertyHashPaths = "write.object-storage.enabled"

// settings holds the table properties that govern a writer; see https://iceberg.apache.org/docs/latest/configuration.
type settings struct {
	data, deletes parquetSettings
	fileBytes     int
	hashesPaths   bool
	copiesOnWrite bool

	mergesManifests bool
	mergeCount      int // of small manifests of one kind
	manifestBytes   int

	collectsGarbage  bool
	deletesVersions  bool
	previousVersions int

	// unused names the properties for writers that have no effect here. The table stays valid without them: each
	// file states its own format, codec and location.
	unused []string
}

func parseSettings(t *table) settings {
	p := newPropertyReader(t.Properties)
	s := settings{
		fileBytes:        p.number("write.target-file-size-bytes", 512<<20),
		hashesPaths:      p.flag(propertyHashPaths, false),
		mergesManifests:  p.flag("commit.manifest-merge.enabled", true),
		mergeCount:       p.number("commit.manifest.min-count-to-merge", 16),
		manifestBytes:    min(p.number("commit.manifest.target-size-bytes", maxManifestBytes), maxManifestBytes),
		collectsGarbage:  p.flag("gc.enabled", true),
		deletesVersions:  p.flag(propertyDeleteVersions, false),
		previousVersions: max(1, p.number("write.metadata.previous-versions-max", 100)),
	}
	s.data, s.deletes = parseParquetSettings(p, t.fields())
	for _, command := range []string{"merge", "update", "delete"} { // An upsert does the work of all three.
		if p.choice("write."+command+".mode", "merge-on-read", "copy-on-write") == "copy-on-write" {
			s.copiesOnWrite = true
		}
	}
	p.choice("write.format.default", "parquet")
	p.choice("write.delete.format.default", "parquet", "puffin")
	s.unused = p.unused()
	return s
}

// propertyReader parses table properties. Unlike the library, it records where it takes a default in place of an invalid value.
type propertyReader struct {
	values  map[string]string
	read    map[string]bool
	refused []string
	err     error // about the first of refused
}

func newPropertyReader(values map[string]string) *propertyReader {
	return &propertyReader{values: values, read: map[string]bool{}}
}

func (p *propertyReader) text(name string) string {
	p.read[name] = true
	return strings.ToLower(strings.TrimSpace(p.values[name]))
}

func (p *propertyReader) refuse(name, expected string) {
	p.refused = append(p.refused, name)
	if p.err == nil {
		p.err = connector.Invalid("remove the property, or set it to "+expected, "the table property %s=%s is not supported", name, p.values[name])
	}
}

// choice returns one of the choices. The first is the default.
func (p *propertyReader) choice(name string, choices ...string) string {
	value := cmp.Or(p.text(name), choices[0])
	if !slices.Contains(choices, value) {
		p.refuse(name, strings.Join(choices, " or "))
		return choices[0]
	}
	return value
}

// flag reads an invalid value as false, like the Java library.
func (p *propertyReader) flag(name string, fallback bool) bool {
	return p.choice(name, strconv.FormatBool(fallback), strconv.FormatBool(!fallback)) == "true" && !slices.Contains(p.refused, name)
}

func (p *propertyReader) number(name string, fallback int) int {
	n, err := strconv.Atoi(cmp.Or(p.text(name), strconv.Itoa(fallback)))
	if err != nil || n < 0 {
		p.refuse(name, "a whole number")
		return fallback
	}
	return n
}

// needsNoSetting matches the properties that are read elsewhere, that concern other formats or engines, or that
// every commit satisfies: it is serializable, and has its rows clustered by partition.
var needsNoSetting = regexp.MustCompile(`^write\.((data|metadata)\.path|(delete\.)?(orc|avro)\..*|spark\..*|upsert\.enabled|.*isolation-level|.*distribution-mode)$`)

func (p *propertyReader) unused() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.values)), func(name string) bool {
		forWriters := strings.HasPrefix(name, "write.") || strings.HasPrefix(name, "commit.")
		return !slices.Contains(p.refused, name) && (!forWriters || p.read[name] || needsNoSetting.MatchString(name))
	})
}
