package catalog

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
)

// URIs returns the URIs of a herd's datasets.
func URIs(r barn.Reader, herd string) (uris []string, _ error) {
	err := entries.Each(r, governance.DatasetKey(governance.DatasetID(herd, "")), func(e entry) bool {
		uris = append(uris, e.URI)
		return true
	})
	return uris, err
}
