package systems

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/blobdir"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

// partialSuffix marks a file that is still being downloaded.
const partialSuffix = ".part"

// Route is the HTTP route on which a node serves its systems to other nodes, on its metrics port.
const Route = "GET /systems/{digest}"

var errUnwanted = errors.New("the node no longer needs this version")

// ServeHTTP serves Route.
func (c *Cache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if digest := r.PathValue("digest"); slices.Contains(c.MountedDigests(), digest) {
		http.ServeFile(w, r, c.file(digest))
	} else {
		http.NotFound(w, r)
	}
}

// fetch downloads a version's file unless it already exists. It resumes a partial download.
func (c *Cache) fetch(ctx context.Context, v *v1.SystemVersion) error {
	if _, err := os.Stat(c.file(v.Digest)); err == nil && (c.cfg.VerifiesOnRead || intact(c.file(v.Digest), v)) {
		return nil
	}
	if err := os.MkdirAll(c.cfg.Dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(c.file(v.Digest)+partialSuffix, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	began := time.Now()
	for failedSources := []string(nil); ; {
		source, err := c.awaitSource(ctx, v, failedSources)
		if err != nil {
			return err
		}
		offset, err := f.Seek(0, io.SeekEnd)
		if err == nil {
			err = c.cfg.EnsureSpace(v.Size - offset)
		}
		if err != nil {
			return err
		}
		if err = c.download(ctx, v, source, failedSources, f, offset); err == nil {
			err = verifyDigest(f, v)
			if _, mismatch := errors.AsType[*blobdir.MismatchError](err); mismatch {
				err = errors.Join(err, f.Truncate(0))
			}
		}
		switch {
		case err == nil:
			if err := blobdir.Publish(f, blobdir.Target{Path: c.file(v.Digest), Durability: blobdir.SyncFile}); err != nil {
				return err
			}
			c.cfg.Log.Info("system fetched", "digest", v.Digest, "bytes", v.Size, "took", time.Since(began).Round(time.Millisecond))
			return nil
		case source.Node == "":
			return err
		}
		c.cfg.Log.Warn("failed to fetch system; trying another source", "digest", v.Digest, "failed", source.Node, "err", err)
		failedSources = append(failedSources, source.Node)
	}
}

// awaitSource waits until the leader assigns a source to download from.
func (c *Cache) awaitSource(ctx context.Context, v *v1.SystemVersion, failedSources []string) (*v1.SystemSource, error) {
	for {
		// A missing leader is reported elsewhere.
		if source, err := c.syncWithLeader(ctx, v.Digest, failedSources); err == nil && source != nil {
			return source, nil
		}
		if !slices.ContainsFunc(c.needed(), func(k *v1.SystemVersion) bool { return k.Digest == v.Digest }) {
			return nil, errUnwanted
		}
		if err := retry.Sleep(ctx, c.cfg.TimeScale.Apply(sourcePollInterval)); err != nil {
			return nil, err
		}
	}
}

// download appends the rest of a version to its file. It syncs with the leader periodically so that the source stays
// assigned to this node, and aborts if a peer node stops sending data.
func (c *Cache) download(ctx context.Context, v *v1.SystemVersion, source *v1.SystemSource, failedSources []string, f *os.File, offset int64) error {
	if offset >= v.Size {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var keepalive sync.WaitGroup
	defer keepalive.Wait()
	defer cancel(nil)
	keepalive.Go(func() {
		for lastSize := offset; ; {
			if retry.Sleep(ctx, c.cfg.TimeScale.Apply(syncInterval)) != nil {
				return
			}
			if _, err := c.syncWithLeader(ctx, v.Digest, failedSources); err != nil && ctx.Err() == nil {
				c.cfg.Log.Warn("failed to report the system download to the leader", "err", err)
			}
			if info, err := f.Stat(); err == nil && info.Size() > lastSize {
				lastSize = info.Size()
			} else if source.Node != "" {
				cancel(errors.New("the source stopped sending data"))
			}
		}
	})
	w := &throttledWriter{ctx: ctx, w: f, rate: c.cfg.Rate(), startedAt: time.Now()}
	if source.Node == "" {
		return c.cfg.Download(ctx, v.Digest, offset, w)
	}
	url := "https://" + net.JoinHostPort(source.Address, strconv.Itoa(nodecfg.PortMetrics)) + "/systems/" + v.Digest
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	resp, err := c.cfg.Peers.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusPartialContent {
		return errors.New(resp.Status)
	}
	_, err = io.CopyN(w, resp.Body, v.Size-offset)
	return err
}

func intact(file string, v *v1.SystemVersion) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	return verifyDigest(f, v) == nil
}

func verifyDigest(f *os.File, v *v1.SystemVersion) error {
	return blobdir.Verify(io.NewSectionReader(f, 0, v.Size+1), v.Digest)
}

// throttledWriter writes at most rate bytes per second. A rate of 0 means no limit.
type throttledWriter struct {
	ctx           context.Context
	w             io.Writer
	rate, written int64
	startedAt     time.Time
}

func (p *throttledWriter) Write(b []byte) (int, error) {
	if p.rate > 0 {
		due := p.startedAt.Add(time.Duration(float64(p.written) / float64(p.rate) * float64(time.Second)))
		select {
		case <-time.After(time.Until(due)):
		case <-p.ctx.Done():
			return 0, context.Cause(p.ctx)
		}
	}
	n, err := p.w.Write(b)
	p.written += int64(n)
	return n, err
}
