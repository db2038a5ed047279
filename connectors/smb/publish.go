package smb

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/cloudsoda/go-smb2"
	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

// Each publication has its own directory under the hidden directory .runink, next to the files that it writes:
//
//	.runink/ID/RANDOM   the files that one publisher is still writing
//	.runink/ID/ready    the same directory, renamed once all files are complete; files are moved into place from here
//	.runink/ID.done     marks that all files have been moved
//	.runink/.runink-files-OWNER   see package filelist
//
// A publisher that takes over from another therefore moves only the remaining files, and repeating a publication
// changes nothing.
const (
	stateDirName   = ".runink"
	readyDirName   = "ready"
	doneSuffix     = ".done"
	maxDoneMarkers = 100 // the number of .done markers that are kept in each directory
)

// syncInterval is the number of bytes written between flushes to the server's disk. If a connection breaks, writing
// resumes from the last flush.
const syncInterval = 256 << 20

// Each file takes many round trips, so a publication opens one more connection for every filesPerConnection
// files, up to maxConnections.
const (
	filesPerConnection = 16
	maxConnections     = 8
)

// publication writes files to a share.
type publication struct {
	*client
	endpoint parsedEndpoint
	auth     string
	stateDir string // the path of the .runink directory
	workDir  string // the publication's directory inside stateDir
	files    []connector.File
}

// Publish implements connector.Sink.
func (c *client) Publish(ctx context.Context, e connector.Endpoint, pub connector.Publication) error {
	endpoint, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	files, err := pub.Files(e)
	if err != nil {
		return err
	}
	if err := checkDistinctNames(files); err != nil {
		return err
	}
	id := sha256.Sum256([]byte(pub.ID))
	p := publication{client: c, endpoint: endpoint, auth: e.Auth, stateDir: path.Join(endpoint.commonDir(), stateDirName), files: files}
	p.workDir = path.Join(p.stateDir, hex.EncodeToString(id[:8]))
	if e.FileOwner != "" {
		return explain(p.replace(ctx, e.FileOwner, pub.ID), "write %s", e.URI)
	}
	return explain(p.publish(ctx), "write %s", e.URI)
}

// checkDistinctNames rejects two file names that differ only in letter case, because servers treat them as the same
// file.
func checkDistinctNames(files []connector.File) error {
	seen := map[string]string{}
	for _, f := range files {
		name := strings.ToLower(f.URI)
		if existing, ok := seen[name]; ok {
			return connector.Invalid("name the files by a column whose values differ in more than letter case", "%s and %s would be the same file on the share", existing, f.URI)
		}
		seen[name] = f.URI
	}
	return nil
}

func (p *publication) publish(ctx context.Context) error {
	if len(p.files) == 0 {
		return nil
	}
	if finished, err := p.exists(ctx, p.workDir+doneSuffix); finished || err != nil {
		return err
	}
	complete, err := p.exists(ctx, path.Join(p.workDir, readyDirName))
	if err != nil {
		return err
	}
	if !complete {
		if err := p.stage(ctx); err != nil {
			return err
		}
		// Another publisher may have completed the publication in the meantime.
		if finished, err := p.exists(ctx, p.workDir+doneSuffix); finished || err != nil {
			return errors.Join(err, p.clean(ctx))
		}
	}
	if err := p.eachFile(ctx, (*publication).move); err != nil {
		return err
	}
	if err := p.write(ctx, p.workDir+doneSuffix, connector.File{}); err != nil {
		return err
	}
	if err := p.clean(ctx); err != nil {
		// The files are already in place, so this is not an error.
		fmt.Fprintf(os.Stderr, "cannot remove %s, which is no longer needed: %v\n", p.endpoint.uri(p.workDir), err)
	}
	return nil
}

// eachFile calls do for every file. If there are many files, it uses several connections at the same time, and passes
// a publication with its own client to do.
func (p *publication) eachFile(ctx context.Context, do func(p *publication, ctx context.Context, i int, f connector.File) error) error {
	creds, err := parseLogin(p.auth)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	var next atomic.Int64
	work := func(p *publication) error {
		for i := int(next.Add(1)) - 1; i < len(p.files); i = int(next.Add(1)) - 1 {
			if err := do(p, ctx, i, p.files[i]); err != nil {
				return fmt.Errorf("%s: %w", p.files[i].URI, err)
			}
		}
		return nil
	}
	for range min(len(p.files)/filesPerConnection, maxConnections-1) {
		helper := *p
		helper.client = &client{}
		g.Go(func() error {
			if _, err := helper.mount(ctx, p.endpoint, creds); err != nil {
				return nil // the server may limit the number of sessions, so leave the files to the other connections
			}
			return errors.Join(work(&helper), helper.disconnect())
		})
	}
	g.Go(func() error { return work(p) })
	return g.Wait()
}

// do calls try, and retries it after connection errors.
func (p *publication) do(ctx context.Context, try func(*smb2.Share) error) error {
	return p.withShare(ctx, p.endpoint, p.auth, func(share *smb2.Share) (bool, error) { return false, try(share) })
}

func (p *publication) exists(ctx context.Context, name string) (found bool, err error) {
	err = p.do(ctx, func(share *smb2.Share) error {
		_, err := share.Stat(name)
		found = err == nil
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return found, err
}

// stage writes all files into a private temporary directory, and then renames that directory to "ready".
func (p *publication) stage(ctx context.Context) error {
	tempDir := path.Join(p.workDir, rand.Text())
	if err := p.do(ctx, func(share *smb2.Share) error { return share.MkdirAll(tempDir, 0o755) }); err != nil {
		return err
	}
	err := p.eachFile(ctx, func(p *publication, ctx context.Context, i int, f connector.File) error {
		return p.write(ctx, path.Join(tempDir, strconv.Itoa(i)), f)
	})
	if err != nil {
		return err
	}
	return p.do(ctx, func(share *smb2.Share) error {
		err := share.Rename(tempDir, path.Join(p.workDir, readyDirName))
		if err == nil {
			return nil
		}
		if _, statErr := share.Stat(path.Join(p.workDir, readyDirName)); statErr != nil {
			return err
		}
		return nil // a response was lost, or another publisher finished first
	})
}

// write creates a file and returns once it is on the server's disk.
func (p *publication) write(ctx context.Context, name string, content connector.File) error {
	offset := int64(0)
	return p.withShare(ctx, p.endpoint, p.auth, func(share *smb2.Share) (progressed bool, err error) {
		f, err := share.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
		if err != nil {
			return false, err
		}
		defer func() {
			if closeErr := f.Close(); err == nil {
				err = closeErr
			}
		}()
		for first := true; first || offset < content.Size; first = false {
			if _, err := f.Seek(offset, io.SeekStart); err != nil {
				return progressed, err
			}
			size := min(syncInterval, content.Size-offset)
			if size > 0 {
				if _, err := io.Copy(f, io.NewSectionReader(content, offset, size)); err != nil {
					return progressed, err
				}
			}
			if err := f.Sync(); err != nil {
				return progressed, err
			}
			offset, progressed = offset+size, true
		}
		return progressed, nil
	})
}

// move renames a staged file into place, unless it has already been moved.
func (p *publication) move(ctx context.Context, i int, f connector.File) error {
	to, parseErr := parseURI(f.URI)
	if parseErr != nil {
		return parseErr
	}
	return p.moveFile(ctx, path.Join(p.workDir, readyDirName, strconv.Itoa(i)), to.path)
}

func (p *publication) moveFile(ctx context.Context, from, to string) error {
	return p.do(ctx, func(share *smb2.Share) error {
		if _, err := share.Stat(from); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		if dir := path.Dir(to); dir != "." {
			if err := share.MkdirAll(dir, 0o755); err != nil {
				return err
			}
		}
		return share.Rename(from, to)
	})
}

// clean removes the publication's working directory and the oldest done markers.
func (p *publication) clean(ctx context.Context) error {
	return p.do(ctx, func(share *smb2.Share) error {
		if err := share.RemoveAll(p.workDir); err != nil {
			return err
		}
		entries, err := share.ReadDir(p.stateDir)
		if err != nil {
			return err
		}
		markers := slices.DeleteFunc(entries, func(i fs.FileInfo) bool { return path.Ext(i.Name()) != doneSuffix })
		slices.SortFunc(markers, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
		for _, old := range markers[min(len(markers), maxDoneMarkers):] {
			if err := share.Remove(path.Join(p.stateDir, old.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		return nil
	})
}
