package smb

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"

	"github.com/cloudsoda/go-smb2"

	"github.com/runink/runink/sdk/connector"
)

// Check implements connector.Checker. It opens the target directory, or its nearest existing ancestor, for writing.
func (c *client) Check(ctx context.Context, e connector.Endpoint) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	err = c.withShare(ctx, p, e.Auth, func(share *smb2.Share) (bool, error) {
		for dir := p.commonDir(); ; dir = path.Dir(dir) {
			if dir == "." {
				dir = ""
			}
			f, err := share.OpenFile(dir, os.O_WRONLY, 0o644)
			if err == nil {
				return false, f.Close()
			}
			if dir == "" || !errors.Is(err, fs.ErrNotExist) {
				return false, err
			}
		}
	})
	return explain(err, "inspect %s", e.URI)
}
