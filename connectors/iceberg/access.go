package iceberg

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"time"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog/rest"
	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// access is what a catalog says about the access to a table's files. See LoadTableResult in
// https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml.
type access struct {
	Config      iceberg.Properties       `json:"config"`
	Credentials []rest.StorageCredential `json:"storage-credentials"`
	table       string                   // the UUID
}

// assumedLifetime applies to vended credentials that have no stated expiry.
const assumedLifetime = 30 * time.Minute

// encryptions maps the values of s3.sse.type to those of S3.
var encryptions = map[string]string{"": "", "none": "", "s3": "AES256", "kms": "aws:kms", "dsse-kms": "aws:kms:dsse"}

func (a *access) check() error {
	if strings.EqualFold(a.Config["scan-planning-mode"], "server") {
		return connector.Invalid("let the catalog's clients plan their own scans", "the catalog's setting scan-planning-mode=server is not supported")
	}
	return nil
}

// settingsFor returns the settings for a file, and the prefix of the files that share them. The longest prefix wins.
func (a *access) settingsFor(location string) (settings iceberg.Properties, prefix string) {
	var best *rest.StorageCredential
	for i, c := range a.Credentials {
		matches := strings.HasPrefix(location, c.Prefix) || strings.HasPrefix(canonical(location), c.Prefix)
		if matches && (best == nil || len(c.Prefix) > len(best.Prefix)) {
			best = &a.Credentials[i]
		}
	}
	if best == nil {
		return a.Config, ""
	}
	settings = iceberg.Properties{}
	maps.Copy(settings, a.Config)
	maps.DeleteFunc(settings, func(name, _ string) bool { return strings.HasPrefix(name, "s3.session-token") })
	maps.Copy(settings, best.Config)
	return settings, best.Prefix
}

func keysOf(settings iceberg.Properties) aws.Credentials {
	return aws.Credentials{
		AccessKeyID: settings["s3.access-key-id"], SecretAccessKey: settings["s3.secret-access-key"], SessionToken: settings["s3.session-token"],
		CanExpire: true, Expires: time.UnixMilli(settings.GetInt64("s3.session-token-expires-at-ms", time.Now().Add(assumedLifetime).UnixMilli())),
	}
}

// grantFor implements lake.Store.GrantFor.
func (r *restCatalog) grantFor(ctx context.Context, location string) (g s3client.Grant, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.loaded == nil && r.namesStore {
		return g, nil
	}
	if r.loaded == nil { // Another process has listed the files.
		if _, err := r.loadLocked(ctx); err != nil {
			return g, err
		}
	}
	settings, prefix := r.loaded.settingsFor(location)
	encryption, known := encryptions[strings.ToLower(settings["s3.sse.type"])]
	if !known {
		return g, connector.Invalid("use keys that S3 or KMS manages", "the catalog's setting s3.sse.type=%s is not supported", settings["s3.sse.type"])
	}
	g = s3client.Grant{ID: r.loaded.table + " " + prefix, Encryption: encryption}
	if !r.namesStore {
		g.Endpoint, g.PathStyle, g.Region = settings["s3.endpoint"], settings["s3.path-style-access"], cmp.Or(settings["s3.region"], settings["client.region"])
	}
	if strings.HasPrefix(encryption, "aws:kms") {
		g.KMSKey = settings["s3.sse.key"]
	}
	if keys := keysOf(settings); keys.HasKeys() {
		g.Keys = (&vendedKeys{catalog: r, location: location, unused: keys}).next
	} else if settings.GetBool("s3.remote-signing-enabled", false) || settings["s3.signer"] != "" {
		g.Missing = connector.Invalid("let the catalog vend credentials, or add keys for S3 to the secret", "the catalog offers only remote signing, which is not supported")
	}
	return g, nil
}

// vendedKeys provides the credentials for a file, and for the others with the same prefix.
type vendedKeys struct {
	catalog  *restCatalog
	location string
	unused   aws.Credentials // from the response that led to the grant
}

// next loads the table again, because not every catalog has the endpoint for credentials alone.
func (v *vendedKeys) next(ctx context.Context) (keys aws.Credentials, err error) {
	if keys, v.unused = v.unused, (aws.Credentials{}); keys.HasKeys() && !keys.Expired() {
		return keys, nil
	}
	r := v.catalog
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, err := r.loadLocked(ctx); err != nil {
		return aws.Credentials{}, err
	}
	settings, _ := r.loaded.settingsFor(v.location)
	if keys = keysOf(settings); !keys.HasKeys() {
		return keys, connector.Invalid("check the privileges in the catalog", "the catalog %s no longer vends credentials for %s", r.url, v.location)
	}
	return keys, nil
}
