package main

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strconv"

	"github.com/cloudsoda/go-smb2"

	"github.com/runink/runink/sdk/connector"
)

// maxFiles is how many files a source may have: the list of them is in memory.
const maxFiles = 100_000

// Splits implements connector.Source: each file is a split.
func (c *client) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	p, err := locate(e)
	if err != nil {
		return nil, err
	}
	var out []connector.Split
	err = c.on(ctx, p, e.Auth, func(share *smb2.Share) (bool, error) {
		out = nil
		names := p.names()
		if !names.Folder() {
			info, err := share.Stat(p.path)
			if err == nil && info.IsDir() {
				return false, connector.Invalid("end its URI with a slash: that reads everything below", "it is a folder")
			}
			if err == nil {
				out = []connector.Split{split(p.path, info)}
				return false, nil
			}
			if !names.Pattern() {
				return false, err
			}
		}
		l := lister{share: share, names: names, folders: map[string][]string{}}
		if err := l.list(path.Dir(names.Start() + "x")); err != nil {
			return false, err
		}
		out = l.found
		return false, connector.RefuseTables(connector.NamesOf(out), l.hasLog)
	})
	if err == nil && len(out) == 0 && !e.Follow { // a source that is followed can wait for files
		err = connector.Invalid("see whether the URI is right", "there is no such file")
	}
	if err != nil {
		return nil, explain(err, "look for %s", e.URI)
	}
	slices.SortFunc(out, func(a, b connector.Split) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// Resume implements connector.Resumer: a file that was written again is read again.
func (c *client) Resume(ctx context.Context, e connector.Endpoint, position string) ([]connector.Split, string, error) {
	all, err := c.Splits(ctx, e)
	if err != nil {
		return nil, "", err
	}
	splits, next := connector.Unread(all, position)
	return splits, next, nil
}

func split(name string, info fs.FileInfo) connector.Split {
	return connector.Split{Name: name, Size: info.Size(), Version: version(info)}
}

// version pins a file by the time of its last change.
func version(info fs.FileInfo) string { return strconv.FormatInt(info.ModTime().UnixNano(), 36) }

// lister finds the files of a source.
type lister struct {
	share *smb2.Share
	names connector.Names
	found []connector.Split
	// folders tells of each folder that was listed the names of those in it.
	folders map[string][]string
}

// list looks into a folder, and into those below that may have files of the source.
func (l *lister) list(folder string) error {
	entries, err := l.share.ReadDir(folder)
	if err != nil {
		return err
	}
	l.folders[folder] = []string{}
	for _, info := range entries {
		name := path.Join(folder, info.Name())
		if info.IsDir() {
			l.folders[folder] = append(l.folders[folder], name)
		}
		switch {
		case !info.IsDir():
			if l.names.Has(name) {
				l.found = append(l.found, split(name, info))
			}
		case l.names.Below(name):
			if err := l.list(name); err != nil && !errors.Is(err, fs.ErrNotExist) { // it was removed meanwhile
				return err
			}
		}
		if len(l.found) > maxFiles {
			return connector.Invalid("read a part of them at a time, or join small files into larger ones", "there are more than %d files", maxFiles)
		}
	}
	return nil
}

// hasLog is that of connector.RefuseTables.
func (l *lister) hasLog(folder string) (bool, error) {
	if known, listed := l.folders[path.Dir(folder)]; listed && !slices.Contains(known, folder) {
		return false, nil
	}
	entries, err := l.share.ReadDir(folder)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || statusOf(err) == statusNoFolder {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e fs.FileInfo) bool { return connector.InTableLog(path.Join(folder, e.Name())) }), err
}
