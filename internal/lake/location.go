// Package lake gives the connectors for lake tables access to local files and S3.
//
// A table's URI is the connector's scheme, delta:// or iceberg://, followed by the table's directory:
//
//	delta://tables/orders            relative to the pipeline's directory
//	delta:///data/orders             an absolute path
//	delta://s3://shop/tables/orders  in S3, with the S3 connector's options and secret
//
// An Iceberg table in a catalog is iceberg://NAMESPACE.TABLE, with an option for the catalog. Its connector parses that
// form itself, and calls PlanS3 and NewStore.
//
// A location is an absolute path, a file: URI, or an s3://, s3a:// or s3n:// URI. This package never decodes percent
// signs in a location.
package lake

import (
	"context"
	"maps"
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// optionDir carries connector.Endpoint.Dir from Plan to later calls.
const optionDir = "runink.dir"

// OptionNames lists the options that a user can set, for messages.
const OptionNames = s3client.OptionNames

// IsOption reports whether this package reads an option.
func IsOption(name string) bool { return name == optionDir || s3client.IsOption(name) }

// place is a parsed location. bucket is empty for a local file.
type place struct{ bucket, path string }

func parse(location string) (place, error) {
	if filepath.IsAbs(location) {
		return place{path: location}, nil
	}
	switch scheme, rest, _ := strings.Cut(location, ":"); scheme {
	case "file":
		if path := strings.TrimPrefix(rest, "//"); filepath.IsAbs(path) {
			return place{path: path}, nil
		}
	case "s3", "s3a", "s3n":
		bucket, key, _ := strings.Cut(strings.TrimPrefix(rest, "//"), "/")
		if strings.Contains(bucket, "@") {
			return place{}, connector.Invalid(`store the keys in a secret, and reference it with @secret("PATH", as="auth")`, "the location contains credentials")
		}
		if bucket != "" && !strings.ContainsAny(bucket, "${}") {
			return place{bucket, key}, nil
		}
	}
	return place{}, connector.Invalid("a table's files must be in a local directory or at s3://BUCKET/DIRECTORY, with a literal bucket name", "the location %q is not supported", location)
}

// LocalPath returns the path of a location, or false if it is not on this machine.
func LocalPath(location string) (string, bool) {
	p, err := parse(location)
	return p.path, err == nil && p.bucket == ""
}

// Root returns the location in a table's URI, without a final slash.
func Root(e connector.Endpoint) (string, error) {
	scheme, location, _ := strings.Cut(e.URI, "://")
	location = strings.TrimPrefix(location, "file://")
	switch {
	case location == "":
		return "", connector.InvalidField("uri", "use "+scheme+"://DIRECTORY or "+scheme+"://s3://BUCKET/DIRECTORY", "the URI does not specify a table")
	case strings.Contains(location, "://"):
		_, err := parse(location)
		return strings.TrimRight(location, "/"), err
	case filepath.IsAbs(location):
		return filepath.Clean(location), nil
	}
	return filepath.Abs(filepath.Join(e.Options[optionDir], location))
}

// Plan returns the Format, Hosts, Options, Namespace and Name of a table whose URI has a location. The caller must
// reject unknown options.
func Plan(ctx context.Context, e connector.Endpoint) (connector.Facts, error) {
	facts := connector.Facts{Format: "parquet", Options: map[string]string{}}
	maps.Copy(facts.Options, e.Options)
	if _, location, _ := strings.Cut(e.URI, "://"); !filepath.IsAbs(location) {
		dir, err := filepath.Abs(e.Dir)
		if err != nil {
			return facts, err
		}
		facts.Options[optionDir] = dir
	}
	e.Options = facts.Options
	root, err := Root(e)
	if err != nil {
		return facts, err
	}
	p, err := parse(root)
	facts.Namespace, facts.Name = "file", p.path
	if err != nil || p.bucket == "" {
		return facts, err
	}
	delete(facts.Options, optionDir)
	facts.Namespace = "s3://" + p.bucket
	err = PlanS3(ctx, &facts, p.bucket)
	return facts, err
}

// PlanS3 adds a bucket's address to facts.Hosts, and completes facts.Options, which must not be nil, from the user's
// environment.
func PlanS3(ctx context.Context, facts *connector.Facts, bucket string) error {
	server, err := s3client.ParseServer(ctx, facts.Options, bucket)
	if err != nil {
		return err
	}
	hosts, err := server.Hosts(ctx, bucket)
	if err != nil {
		return err
	}
	facts.Hosts, facts.Audience = append(facts.Hosts, hosts...), server.Audience()
	maps.Copy(facts.Options, server.Options())
	return nil
}

// Split returns the split for a data file. Its name is a location, which Store.CopyRange accepts.
func Split(location string, size int64, file connector.DataFile) connector.Split {
	if path, ok := LocalPath(location); ok {
		location, file.Local = path, true
	}
	return connector.Split{Name: location, Size: size, File: &file}
}
