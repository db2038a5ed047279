// Package dataset holds the rules about datasets that the command line and the control plane share: how a dataset is
// named, which datasets a plan reads and writes, and whether a change of columns breaks their readers.
//
// It does no I/O.
package dataset

import (
	"strings"

	"github.com/runink/runink/internal/errs"
)

// MaxURI bounds a dataset's URI in bytes, so that the URI fits into the keys of Barn.
const MaxURI = 1024

// MaxColumns bounds the columns of a dataset that a contract or another tool describes, with nested ones.
const MaxColumns = 10_000

// URI joins a namespace and a name of OpenLineage (https://openlineage.io/docs/spec/naming) into the URI by which the
// catalog knows the dataset. Spellings that tools use for the same place give the same URI.
func URI(namespace, name string) string {
	scheme, host, _ := strings.Cut(namespace, ":")
	host = strings.TrimSuffix(strings.TrimPrefix(host, "//"), "/")
	switch scheme = strings.ToLower(scheme); scheme {
	case "s3a", "s3n":
		scheme = "s3"
	case "postgresql":
		scheme = "postgres"
	}
	if host == "" {
		return scheme + "://" + name
	}
	return strings.TrimSuffix(scheme+"://"+host+"/"+strings.Trim(name, "/"), "/")
}

// Split returns the parts of a dataset's name, HERD/URI.
func Split(name string) (herd, uri string, err error) {
	herd, uri, _ = strings.Cut(name, "/")
	if herd == "" || strings.Contains(herd, ":") || uri == "" {
		return "", "", errs.E(errs.Invalid, "read the name of a dataset", "%q does not have the form HERD/URI", name).WithField("name").
			WithHint("write it like analytics/file://out/orders.csv; `runink catalog search` lists the names")
	}
	return herd, uri, nil
}
