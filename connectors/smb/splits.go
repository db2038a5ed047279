package smb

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
	"github.com/runink/runink/sdk/connector/wire"
)

// Splits implements connector.Source. Each file is a split.
func (c *client) Splits(ctx context.Context, e connector.Endpoint) ([]connector.Split, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	var out []connector.Split
	err = c.withShare(ctx, p, e.Auth, func(share *smb2.Share) (bool, error) {
		out = nil
		names := p.names()
		if !names.Folder() {
			info, err := share.Stat(p.path)
			if err == nil && info.IsDir() {
				return false, connector.Invalid("end the URI with a slash to read all files under the directory", "the path is a directory")
			}
			if err == nil {
				out = []connector.Split{split(p.path, info)}
				return false, nil
			}
			if !names.Pattern() {
				return false, err
			}
		}
		l := lister{share: share, names: names, subdirs: map[string][]string{}}
		if err := l.list(path.Dir(names.Start() + "x")); err != nil {
			return false, err
		}
		out = l.found
		return false, connector.RefuseTables(connector.NamesOf(out), l.hasLog)
	})
	if err == nil && len(out) == 0 && !e.Follow { // a followed source waits for files to appear
		err = connector.Invalid("check the URI", "no such file")
	}
	if err != nil {
		return nil, explain(err, "look up %s", e.URI)
	}
	slices.SortFunc(out, func(a, b connector.Split) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// Resume implements connector.Resumer. A file that was overwritten is read again.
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

// version returns a file's modification time as a split version, so that a later read can detect that the file has
// changed.
func version(info fs.FileInfo) string { return strconv.FormatInt(info.ModTime().UnixNano(), 36) }

// lister finds the files of a source.
type lister struct {
	share *smb2.Share
	names connector.Names
	found []connector.Split
	// subdirs maps each listed directory to its subdirectories.
	subdirs      map[string][]string
	listingBytes int // of found
}

// list lists a directory, and recurses into the subdirectories that may contain the source's files.
func (l *lister) list(dir string) error {
	entries, err := l.share.ReadDir(dir)
	if err != nil {
		return err
	}
	l.subdirs[dir] = []string{}
	for _, info := range entries {
		name := path.Join(dir, info.Name())
		if info.IsDir() {
			l.subdirs[dir] = append(l.subdirs[dir], name)
		}
		switch {
		case !info.IsDir():
			if l.names.Has(name) {
				file := split(name, info)
				l.found, l.listingBytes = append(l.found, file), l.listingBytes+wire.ListedSize(file.Name, file.Version)
			}
		case l.names.Below(name):
			if err := l.list(name); err != nil && !errors.Is(err, fs.ErrNotExist) { // the directory may have been removed in the meantime
				return err
			}
		}
		if l.listingBytes > wire.MaxListing {
			return connector.Invalid("read a subset of the files at a time, or merge small files into larger ones",
				"the source has too many files: the listing of the first %d exceeds %d MiB", len(l.found), wire.MaxListing>>20)
		}
	}
	return nil
}

// hasLog reports whether dir holds the log of a Delta Lake, Hudi or Iceberg table. connector.RefuseTables calls it
// to reject sources that would read such a table as plain files.
func (l *lister) hasLog(dir string) (bool, error) {
	if siblings, listed := l.subdirs[path.Dir(dir)]; listed && !slices.Contains(siblings, dir) {
		return false, nil
	}
	entries, err := l.share.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || statusOf(err) == statusNotADirectory {
		return false, nil
	}
	return slices.ContainsFunc(entries, func(e fs.FileInfo) bool { return connector.InTableLog(path.Join(dir, e.Name())) }), err
}
