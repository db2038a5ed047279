package lang

import "fmt"

// The language has one behaviour. @language and --language remain because pipelines and scripts state them.
const (
	acceptedVersion = "0.5"
	removedVersion  = "0.4"
)

// CheckVersion checks the value of @language or --language. It refuses the removed version, because ignoring it would
// silently change the results that the user has pinned.
func CheckVersion(name string) (hint string, err error) {
	switch name {
	case acceptedVersion:
		return "", nil
	case removedVersion:
		return `some results change: read "Upgrade steps" in CHANGELOG.md, and then remove the version`, fmt.Errorf("language %s is no longer supported", name)
	}
	return "remove it; the language has only one version", fmt.Errorf("unknown language version %q", name)
}
