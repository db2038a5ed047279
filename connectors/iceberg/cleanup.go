package iceberg

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/runink/runink/sdk/connector"
)

// A killed attempt cannot say what it has written, so each file's name tells its publication.

// markOf returns the start of the UUID in the names of a publication's files. It depends on the table, because tables
// can share a directory.
func markOf(uri, publication string) string {
	const firstThreeGroups = 18
	return uuid.NewHash(sha256.New(), uuid.NameSpaceURL, []byte(uri+"\n"+publication), 4).String()[:firstThreeGroups]
}

// hashedDirectories is how many directories a publication uses with write.object-storage.enabled. S3 limits the request
// rate of each, and each must be listed after the commit.
const hashedDirectories = 16

func hashedDirectory(mark string, n int) string {
	sum := sha256.Sum256(fmt.Append(nil, mark, n))
	return fmt.Sprintf("%04b/%04b/%04b/%08b", sum[0]%16, sum[1]%16, sum[2]%16, sum[3])
}

// streamCleanUpInterval is long, because a killed attempt is retried as a process's first publication.
const streamCleanUpInterval = time.Hour

// cleanUp deletes the files that were written for a publication, and that its snapshot does not use. The publication
// must be either committed, or abandoned before any attempt to commit it.
func (c *client) cleanUp(ctx context.Context, p connector.Publication) error {
	if p.Recurs() && time.Since(c.swept) < streamCleanUpInterval {
		return nil
	}
	c.swept = time.Now()
	t, err := c.load(ctx)
	if errors.Is(err, errNoTable) {
		t, err = c.previewEmpty()
	}
	if t == nil || err != nil {
		return err
	}
	unused, err := t.unusedFilesOf(ctx, p)
	if err != nil {
		return err
	}
	return errors.Join(c.store.removeAll(ctx, unused), c.sweep(ctx, t, c.swept))
}

// previewEmpty returns a table with the directories that Stage uses for a missing table, or nil if there are none.
func (c *client) previewEmpty() (*table, error) {
	d, err := new(options).define([]field{textField("any")})
	if err != nil {
		return nil, err
	}
	return c.preview(d)
}

func (t *table) unusedFilesOf(ctx context.Context, p connector.Publication) (unused []string, err error) {
	committed, err := t.has(p)
	if err != nil {
		return nil, err
	}
	var snapshots []*snapshot
	for _, s := range t.byID {
		if s.Summary[summaryPublication] == p.ID {
			snapshots = append(snapshots, s)
		}
	}
	marked, err := t.markedFiles(ctx)
	if err != nil {
		return nil, err
	}
	// Only a commit writes a manifest list, so an up-to-date table would have the publication.
	if !committed && slices.ContainsFunc(marked, isManifestList) {
		return nil, errStale
	}
	used := map[string]bool{}
	if err := t.addFiles(ctx, snapshots, used); err != nil {
		return nil, err
	}
	expired := committed && len(snapshots) == 0 // Any other snapshot may then have inherited the files.
	for _, file := range marked {
		if !used[canonical(file)] && (!expired || strings.HasSuffix(file, stagedSuffix)) {
			unused = append(unused, file)
		}
	}
	return unused, nil
}

func isManifestList(file string) bool { return strings.HasPrefix(path.Base(file), manifestListPrefix) }

// markedFiles lists the files of the current publication.
func (t *table) markedFiles(ctx context.Context) (files []string, err error) {
	mark, data, metadata := t.store.mark, t.directory("data"), t.directory("metadata")
	type listing struct{ dir, prefix string }
	listings := []listing{{data, ownPrefix + mark}, {metadata, mark}, {metadata, manifestListPrefix}}
	_, mayHash := t.Properties[propertyHashPaths] // It may have been true while the files were written.
	for n := 0; n < hashedDirectories && mayHash; n++ {
		listings = append(listings, listing{data + "/" + hashedDirectory(mark, n), ownPrefix + mark})
	}
	for _, l := range listings {
		entries, err := t.store.ListPrefix(ctx, l.dir, l.prefix)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if strings.Contains(e.Name, mark) {
				files = append(files, l.dir+"/"+e.Name)
			}
		}
	}
	return files, nil
}
