package iceberg

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// Snapshots expire in batches, because finding their unused files means reading all manifests.
const (
	minExpired = 8
	maxExpired = 256
)

// expire removes what the table's retention policy does not keep, and deletes the files that no other snapshot uses.
func (c *client) expire(ctx context.Context) error {
	var expired []*snapshot
	var tableUUID string
	err := c.change(ctx, func(t *table) (*update, error) {
		policy, err := newRetention(t, c.retain)
		if policy == nil || err != nil {
			return nil, err
		}
		refs, old, err := policy.expired()
		if err != nil || len(refs) == 0 && len(old) < minExpired {
			return nil, err
		}
		u := &update{expiredRefs: refs}
		expired, tableUUID = old[:min(len(old), maxExpired)], t.UUID
		for _, s := range expired {
			u.expired = append(u.expired, s.ID)
		}
		return u, nil
	})
	if err != nil || len(expired) == 0 {
		return err
	}
	t, err := c.load(ctx)
	if err != nil || t.UUID != tableUUID {
		return err
	}
	unused, err := t.unusedFiles(ctx, slices.DeleteFunc(expired, func(s *snapshot) bool { return t.byID[s.ID] != nil }))
	c.store.discard(ctx, unused)
	return err
}

// unusedFiles returns the files of expired snapshots that no remaining snapshot uses. Files outside the table's
// directory may have been imported, and are never returned.
//
// The library's own cleanup reads the manifests of every remaining snapshot, of which a stream has thousands, and takes
// two spellings of a location for two files.
func (t *table) unusedFiles(ctx context.Context, expired []*snapshot) ([]string, error) {
	// A snapshot that this connector wrote adds only new files to those of its parent, so it need not be read if the
	// parent remains and no expired snapshot can have inherited those files. Other writers can add an old file again.
	var lastExpired int64
	for _, s := range expired {
		lastExpired = max(lastExpired, s.SequenceNumber)
	}
	var remaining []*snapshot
	for _, s := range t.byID {
		if s.Summary["engine-name"] != "runink" || t.snapshot(s.Parent) == nil || s.SequenceNumber <= lastExpired {
			remaining = append(remaining, s)
		}
	}
	used := map[string]bool{}
	if err := t.addFiles(ctx, remaining, used); err != nil {
		return nil, err
	}
	all := maps.Clone(used)
	if err := t.addFiles(ctx, expired, all); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(file string) bool {
		return used[file] || !strings.HasPrefix(file, canonical(t.Location)+"/")
	}), nil
}

// addFiles adds all files of some snapshots to a set. It does not read the manifests that are in the set already.
func (t *table) addFiles(ctx context.Context, snapshots []*snapshot, files map[string]bool) error {
	for _, s := range snapshots {
		manifests, err := t.allManifests(ctx, s)
		if err != nil {
			return err
		}
		files[canonical(s.ManifestList)] = true
		for _, m := range manifests {
			if files[canonical(m.FilePath())] {
				continue
			}
			files[canonical(m.FilePath())] = true
			err := t.eachEntry(ctx, m, func(f *liveFile) error {
				files[canonical(f.FilePath())] = true
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
