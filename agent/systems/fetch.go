package systems

import (
	"context"
	"crypto/sha256"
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
	"github.com/runink/runink/internal/nodecfg"
)

// partial ends the name of a file that is being fetched.
const partial = ".part"

// Route is where a node serves its systems to other nodes, on the port of its metrics.
const Route = "GET /systems/{digest}"

var (
	errUnwanted = errors.New("the node does not need it any more")
	errContent  = errors.New("its content does not match its digest")
)

// ServeHTTP serves Route.
func (c *Cache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if digest := r.PathValue("digest"); slices.Contains(c.Held(), digest) {
		http.ServeFile(w, r, c.file(digest))
	} else {
		http.NotFound(w, r)
	}
}

// fetch returns when the file of a version is there. It goes on where an earlier try has ended.
func (c *Cache) fetch(ctx context.Context, v *v1.SystemVersion) error {
	if _, err := os.Stat(c.file(v.Digest)); err == nil && (c.cfg.Verifies || intact(c.file(v.Digest), v)) {
		return nil
	}
	if err := os.MkdirAll(c.cfg.Dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(c.file(v.Digest)+partial, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	began := time.Now()
	for failed := []string(nil); ; {
		source, err := c.turn(ctx, v, failed)
		if err != nil {
			return err
		}
		offset, err := f.Seek(0, io.SeekEnd)
		if err == nil {
			err = c.cfg.Room(v.Size - offset)
		}
		if err != nil {
			return err
		}
		if err = c.copy(ctx, v, source, failed, f, offset); err == nil {
			if err = check(f, v); errors.Is(err, errContent) {
				err = errors.Join(err, f.Truncate(0))
			}
		}
		switch {
		case err == nil:
			if err := f.Sync(); err != nil {
				return err
			}
			c.cfg.Log.Info("a system was fetched", "digest", v.Digest, "bytes", v.Size, "took", time.Since(began).Round(time.Millisecond))
			return os.Rename(f.Name(), c.file(v.Digest))
		case source.Node == "":
			return err
		}
		c.cfg.Log.Warn("a system is fetched from another node", "digest", v.Digest, "failed", source.Node, "err", err)
		failed = append(failed, source.Node)
	}
}

// turn waits until the leader names a source.
func (c *Cache) turn(ctx context.Context, v *v1.SystemVersion, failed []string) (*v1.SystemSource, error) {
	for {
		// A node that has no leader says so elsewhere.
		if source, err := c.ask(ctx, v.Digest, failed); err == nil && source != nil {
			return source, nil
		}
		if !slices.ContainsFunc(c.kept(), func(k *v1.SystemVersion) bool { return k.Digest == v.Digest }) {
			return nil, errUnwanted
		}
		select {
		case <-time.After(c.scaled(turnEvery)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// copy appends the rest of a version to its file. Meanwhile it keeps its turn, and gives up a worker that sends nothing.
func (c *Cache) copy(ctx context.Context, v *v1.SystemVersion, from *v1.SystemSource, failed []string, f *os.File, offset int64) error {
	if offset >= v.Size {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var keeping sync.WaitGroup
	defer keeping.Wait()
	defer cancel(nil)
	keeping.Go(func() {
		for had := offset; ; {
			select {
			case <-time.After(c.scaled(syncEvery)):
			case <-ctx.Done():
				return
			}
			if _, err := c.ask(ctx, v.Digest, failed); err != nil && ctx.Err() == nil {
				c.cfg.Log.Warn("the leader has not heard that a system is being fetched", "err", err)
			}
			if info, err := f.Stat(); err == nil && info.Size() > had {
				had = info.Size()
			} else if from.Node != "" {
				cancel(errors.New("it sends nothing"))
			}
		}
	})
	w := &paced{ctx: ctx, w: f, rate: c.cfg.Rate(), begun: time.Now()}
	if from.Node == "" {
		return c.cfg.Download(ctx, v.Digest, offset, w)
	}
	url := "https://" + net.JoinHostPort(from.Address, strconv.Itoa(nodecfg.PortMetrics)) + "/systems/" + v.Digest
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	answer, err := c.cfg.Peers.Do(req)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusPartialContent {
		return errors.New(answer.Status)
	}
	_, err = io.CopyN(w, answer.Body, v.Size-offset)
	return err
}

func intact(file string, v *v1.SystemVersion) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	return check(f, v) == nil
}

func check(f *os.File, v *v1.SystemVersion) error {
	sum := sha256.New()
	if _, err := io.Copy(sum, io.NewSectionReader(f, 0, v.Size+1)); err != nil {
		return err
	}
	if fmt.Sprintf("sha256:%x", sum.Sum(nil)) != v.Digest {
		return errContent
	}
	return nil
}

// paced writes at most rate bytes a second, unless that is 0.
type paced struct {
	ctx           context.Context
	w             io.Writer
	rate, written int64
	begun         time.Time
}

func (p *paced) Write(b []byte) (int, error) {
	if p.rate > 0 {
		due := p.begun.Add(time.Duration(float64(p.written) / float64(p.rate) * float64(time.Second)))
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
