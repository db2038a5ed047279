package iceberg

import (
	"context"
	"strings"
	"time"

	"github.com/runink/runink/internal/lake"
)

const (
	// temporaryPrefix is followed by the digest of the publication that the file serves.
	temporaryPrefix = ownPrefix + "temporary-"
	// abandonedAfter is the age at which another publication's file is deleted. A writer that still needs the file fails.
	abandonedAfter = 24 * time.Hour
	removeTimeout  = 10 * time.Second
)

func (t *table) writeTemporary(ctx context.Context, content []byte) (lake.Temporary, error) {
	// Some table buckets accept only the extensions of data files.
	return t.store.WriteTemporary(ctx, t.newLocation("data", temporaryPrefix+t.store.publication+"-", ".avro"), content)
}

// removeTemporary also works after the run is cancelled.
func removeTemporary(ctx context.Context, f lake.Temporary) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	return f.Remove(ctx)
}

// sweep deletes the temporary files of killed writers. The current publication must be committed, so that no other
// attempt at it needs its files.
func (c *client) sweep(ctx context.Context, t *table, now time.Time) error {
	dir := t.directory("data")
	files, err := c.store.ListPrefix(ctx, dir, temporaryPrefix)
	if err != nil {
		return err
	}
	var abandoned []string
	for _, f := range files {
		if strings.HasPrefix(f.Name, temporaryPrefix+c.store.publication+"-") || now.Sub(f.Modified) > abandonedAfter {
			abandoned = append(abandoned, dir+"/"+f.Name)
		}
	}
	return c.store.removeAll(ctx, abandoned)
}
