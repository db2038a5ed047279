// Package filelist deletes the files that a partitioned sink wrote in earlier runs and has not written again.
//
// A hidden list beside the files records the version of each one, so a file that somebody else has written or changed is
// never deleted. Every step can be repeated after a crash.
package filelist

import (
	"context"
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

// Prefix starts the name of a list. Spark, Hive, Trino, pyarrow and Runink skip such names in a directory.
const Prefix = ".runink-files-"

const maxPublications = 16 // that a list remembers

// Directory holds the files of a sink. Their names are relative to it.
type Directory struct {
	List string // the list's location, for messages
	// ReadList returns nil if there is no list. WriteList replaces the list atomically.
	ReadList  func() ([]byte, error)
	WriteList func([]byte) error
	// Version returns a text that changes whenever a file is written, or "" if the file does not exist.
	Version func(name string) (string, error)
	Remove  func(name string) error
	// Concurrency is the number of calls of Version and Remove that may be in progress. 0 means 1.
	Concurrency int
}

type list struct {
	Files map[string]string `json:"files"` // versions by name
	// Started and Finished hold the IDs of the last publications, newest first.
	Started  []string `json:"started,omitempty"`
	Finished []string `json:"finished,omitempty"`
}

func withID(ids []string, id string) []string {
	return append([]string{id}, ids[:min(len(ids), maxPublications-1)]...)
}

func (d Directory) read() (l list, err error) {
	text, err := d.ReadList()
	if err == nil && text != nil && json.Unmarshal(text, &l) != nil {
		err = connector.Invalid("delete it, and the outdated files beside it", "%s is not a list of files", d.List)
	}
	return l, err
}

func (d Directory) write(l list) error {
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	return d.WriteList(text)
}

// KeepsOtherDates reports whether Replace would spare an earlier file because the named files are of another period.
func (d Directory) KeepsOtherDates(names []string) (bool, error) {
	l, err := d.read()
	dates := datesOf(names)
	for name := range l.Files {
		if !dates.cover(name) {
			return true, err
		}
	}
	return false, err
}

// Publish calls write, which must write the named files, and then calls Replace. If the list cannot be read or written,
// it fails before it calls write. It does nothing if the publication has finished before.
func (d Directory) Publish(ctx context.Context, id string, names []string, write func() error) error {
	l, err := d.read()
	if err != nil || slices.Contains(l.Finished, id) {
		return err
	}
	if !slices.Contains(l.Started, id) {
		l.Started = withID(l.Started, id)
		if err := d.write(l); err != nil {
			return err
		}
	}
	if err := write(); err != nil {
		return err
	}
	return d.Replace(ctx, id, names)
}

// Replace lists the named files, which have just been written, and deletes the other files of the same dates. If another
// publication has started after this one, those may be newer, so the next publication deletes them. id is empty for
// a sink that is never retried.
func (d Directory) Replace(ctx context.Context, id string, names []string) error {
	l, err := d.read()
	if err != nil || len(names)+len(l.Files)+len(l.Started) == 0 {
		return err
	}
	isCovered, otherDates := datesOf(names).cover, maps.Clone(l.Files)
	maps.DeleteFunc(otherDates, func(name, _ string) bool { return isCovered(name) })
	maps.DeleteFunc(l.Files, func(name, _ string) bool { return !isCovered(name) })
	files, err := d.versions(ctx, slices.Concat(names, slices.Collect(maps.Keys(l.Files))))
	if err != nil {
		return err
	}
	written := map[string]bool{} // A file system may ignore the case of names.
	keyOf := func(name string) string { return strings.ToLower(name) + "/" + files[name] }
	for _, name := range names {
		delete(l.Files, name)
		written[keyOf(name)] = true
	}
	var stale []string
	for name, version := range l.Files {
		if version == files[name] && version != "" && !written[keyOf(name)] {
			stale = append(stale, name)
		} else {
			delete(files, name)
		}
	}
	maps.Copy(files, otherDates)
	l.Files = files
	if len(stale) > 0 && (len(l.Started) == 0 || l.Started[0] == id) {
		if err := d.write(l); err != nil { // If a deletion fails, the next run must know the new files too.
			return err
		}
		if err := d.each(ctx, stale, d.Remove); err != nil {
			return err
		}
		for _, name := range stale {
			delete(files, name)
		}
	}
	if id != "" {
		l.Finished = withID(l.Finished, id)
	}
	return d.write(l)
}

// versions omits the files that do not exist, and those outside the directory, which are never deleted.
func (d Directory) versions(ctx context.Context, names []string) (map[string]string, error) {
	var mu sync.Mutex
	versions := map[string]string{}
	slices.Sort(names)
	return versions, d.each(ctx, slices.Compact(names), func(name string) error {
		if !filepath.IsLocal(name) {
			return nil
		}
		version, err := d.Version(name)
		mu.Lock()
		defer mu.Unlock()
		if version != "" {
			versions[name] = version
		}
		return err
	})
}

func (d Directory) each(ctx context.Context, names []string, do func(string) error) error {
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(max(d.Concurrency, 1))
	for _, name := range names {
		g.Go(func() error {
			if err := running.Err(); err != nil {
				return err
			}
			return do(name)
		})
	}
	return g.Wait()
}
