// Package s3 is the connector for s3:// URIs. It supports Amazon S3 and compatible servers.
//
// A source reads objects with concurrent range requests, and pins each object by its ETag. A sink writes one object
// per publication, or one object per column value if the URI references columns. The connector holds only a few
// ranges in memory, regardless of the size of an object.
package s3

import (
	_ "golang.org/x/crypto/x509roots/fallback" // a slice's file system has no CA bundle

	"github.com/runink/runink/sdk/connector"
)

// Main is the main function of runink-connect-s3.
func Main() { connector.Main(&store{}) }
