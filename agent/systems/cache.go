// Package systems manages a node's systems (root file systems for jobs). It prefetches the systems of the node's
// partitions, mounts them, serves them to other nodes, and refetches them if they become corrupt. Extensions are
// handled the same way, and are loaded into the kernel when they are mounted.
//
// A file is named after its digest only once its content has been verified. The agent's mounts are removed when it
// exits, but running jobs keep their own mounts.
package systems

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/signer"
	"github.com/runink/runink/internal/wake"
)

const (
	syncInterval       = 10 * time.Second       // while idle, and during a download so that the source stays assigned
	largeSyncInterval  = 20 * time.Second       // while idle in a large cluster; the leader keeps a report for 30 seconds
	sourcePollInterval = 500 * time.Millisecond // while the node is waiting for a source
)

// Mount is a mounted version of a system or extension.
type Mount interface {
	Root() string
	Damaged() (bool, error)
	Close() error
}

// Config configures a Cache.
type Config struct {
	Dir    string // holds the downloaded files
	Leader v1.SystemServiceClient
	// InLargeCluster reports whether the leader has many nodes to serve; optional.
	InLargeCluster func() bool
	// Download fetches a blob from the control nodes, starting at offset.
	Download func(ctx context.Context, digest string, offset int64, w io.Writer) error
	Peers    *http.Client // client for downloads from other nodes
	// Rate returns the download limit in bytes per second, or 0 for no limit.
	Rate func() int64
	// EnsureSpace returns an error if the disk cannot hold the given number of additional bytes.
	EnsureSpace func(bytes int64) error
	Mount       func(file string, v *v1.SystemVersion) (Mount, error)
	// VerifiesOnRead indicates that mounts verify each block as it is read. If it is false, an existing file is verified
	// in full before it is mounted.
	VerifiesOnRead bool
	// InUse returns the versions that the node's jobs are using.
	InUse func() []*v1.SystemVersion
	// Signer is the fingerprint of the key that must have signed each version. If it is empty, no signature is
	// required.
	Signer    string
	Kernel    *Kernel // nil on an ordinary host, which has its own drivers
	TimeScale retry.Scale
	Log       *slog.Logger
	// OnDaemonReady is called before a daemon is reported as ready. It must not call the Cache.
	OnDaemonReady func()
	// OpenDaemonPorts opens ports in the node's firewall until the node reboots.
	OpenDaemonPorts func([]uint16) error
}

// Cache holds a node's systems and extensions. It is safe for concurrent use. Run keeps it up to date.
type Cache struct {
	cfg      Config
	wake     chan struct{}
	verifier verifier

	mu       sync.Mutex
	wanted   []*v1.System
	selected selection
	exports  []*v1.NFSExport
	mounts   map[string]Mount // by digest
	failures map[string]error // why the node cannot use a version, by digest
	changed  chan struct{}    // closed and replaced when mounts or failures has changed

	// The last corruption is remembered after it has been repaired. The repair is so quick that an operator would
	// otherwise never see that it happened.
	lastCorruption   error
	lastCorruptionAt time.Time
}

// New returns a cache with nothing mounted.
func New(cfg Config) *Cache {
	return &Cache{
		cfg: cfg, wake: make(chan struct{}, 1), mounts: map[string]Mount{}, failures: map[string]error{}, changed: make(chan struct{}),
		verifier: verifier{cfg.Signer, cfg.Dir + "-signed.json", map[string]signer.Statement{}}, selected: cfg.Kernel.selectBuilds(nil),
	}
}

func (c *Cache) file(digest string) string { return filepath.Join(c.cfg.Dir, digest) }

func (c *Cache) notify() {
	wake.Up(c.wake)
}

// errCorrupt is a temporary failure, which the cache repairs automatically.
var errCorrupt = errors.New("a block is corrupt; the node is fetching it again")

// ErrLoading is the health error of a node whose extensions are not loaded yet. It keeps new work off the node.
var ErrLoading = errors.New("still being fetched and loaded")

// Await waits until a version is mounted and returns the mount. Config.InUse must include the version.
func (c *Cache) Await(ctx context.Context, digest string) (Mount, error) {
	for {
		c.mu.Lock()
		m, err, changed := c.mounts[digest], c.failures[digest], c.changed
		c.mu.Unlock()
		if m != nil || err != nil && !errors.Is(err, errCorrupt) {
			return m, err
		}
		c.notify()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Check looks for corrupt blocks. It returns an error if the node should not accept new work.
func (c *Cache) Check() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for digest, m := range c.mounts {
		if damaged, err := m.Damaged(); err != nil {
			return err
		} else if damaged {
			c.remove(digest)
			c.recordFailure(digest, errCorrupt)
			c.notify()
		}
	}
	for _, err := range mapsx.Sorted(c.failures) {
		return err
	}
	for _, name := range c.selected.names() {
		if c.mounts[c.selected.builds[name].Digest] == nil {
			return fmt.Errorf("extension %s: %w", name, ErrLoading)
		}
	}
	return cmp.Or(c.selected.err, c.checkDaemons())
}

// recordFailure records why the node cannot use a version.
func (c *Cache) recordFailure(digest string, err error) {
	c.failures[digest] = c.annotate(digest, err)
	if errors.Is(err, errCorrupt) {
		c.lastCorruption, c.lastCorruptionAt = c.annotate(digest, errors.New("a corrupt block was found within the last hour; check this node's disk and memory")), time.Now()
	}
}

func (c *Cache) annotate(digest string, err error) error {
	if hint := errs.HintOf(err); hint != "" {
		err = fmt.Errorf("%w; %s", err, hint)
	}
	for name, b := range c.selected.builds {
		if b.Digest == digest {
			return fmt.Errorf("extension %s: %w", name, err)
		}
	}
	name := fmt.Sprintf("%.19s", digest)
	for _, s := range c.wanted {
		if s.Current.GetDigest() == digest || s.Next.GetDigest() == digest {
			name = s.Name
		}
	}
	return fmt.Errorf("system %s: %w", name, err)
}

// remove unmounts a version and deletes its file.
func (c *Cache) remove(digest string) {
	if err := errors.Join(c.mounts[digest].Close(), os.RemoveAll(c.file(digest))); err != nil {
		c.cfg.Log.Warn("failed to remove system", "digest", digest, "err", err)
	}
	delete(c.mounts, digest)
}

// RequiredBytes returns the bytes needed for the node's extensions and for two versions of each of its systems.
func (c *Cache) RequiredBytes() (bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.wanted {
		bytes += 2 * max(s.Current.GetSize(), s.Next.GetSize())
	}
	for _, b := range c.selected.builds {
		bytes += b.Size
	}
	return bytes
}

// Exports returns the NFS exports that every job on the node's systems mounts.
func (c *Cache) Exports() []*v1.NFSExport {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.exports
}

// MountedDigests returns the digests of the mounted versions.
func (c *Cache) MountedDigests() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.mounts))
}

// syncWithLeader reports the mounted versions to the leader, and stores the systems that the leader wants the node
// to have.
func (c *Cache) syncWithLeader(ctx context.Context, fetchDigest string, failedSources []string) (*v1.SystemSource, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.TimeScale.Apply(syncInterval))
	defer cancel()
	resp, err := c.cfg.Leader.Sync(ctx, &v1.SyncSystemsRequest{Held: c.MountedDigests(), Fetch: fetchDigest, Failed: failedSources, Loaded: c.Mounted().Extensions})
	if err != nil {
		return nil, err
	}
	chosen := c.cfg.Kernel.selectBuilds(resp.Extensions)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted, c.exports, c.selected = resp.Systems, resp.Exports, chosen
	return resp.Source, nil
}

// Refresh asks the leader which systems the node should have. It does nothing if the cache already has a list, or if
// a version is in use.
func (c *Cache) Refresh(ctx context.Context) error {
	if c.RequiredBytes() > 0 || len(c.cfg.InUse()) > 0 {
		return nil
	}
	_, err := c.syncWithLeader(ctx, "", nil)
	c.notify()
	return err
}

// Run keeps the systems up to date until ctx is done, and then unmounts them.
func (c *Cache) Run(ctx context.Context) {
	defer c.unmount()
	for synced := false; ctx.Err() == nil; {
		// Do not log errors, because a missing leader is reported elsewhere.
		_, err := c.syncWithLeader(ctx, "", nil)
		synced = synced || err == nil
		needed, progress := c.needed(), false
		if synced {
			c.recordCurrent()
			c.sweep(needed)
		}
		for _, v := range needed {
			if progress = c.ensureMounted(ctx, v); progress {
				break
			}
		}
		if !progress {
			select {
			case <-c.wake:
			case <-time.After(apiclient.AlignInterval(c.cfg.TimeScale.Apply(c.idleInterval()))):
			case <-ctx.Done():
			}
		}
	}
}

func (c *Cache) idleInterval() time.Duration {
	if c.cfg.InLargeCluster != nil && c.cfg.InLargeCluster() {
		return largeSyncInterval
	}
	return syncInterval
}

// current returns the versions that new work needs.
func (c *Cache) current() (all []*v1.SystemVersion) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range c.selected.names() {
		all = append(all, c.selected.builds[name])
	}
	for _, s := range c.wanted {
		all = append(all, s.Current)
	}
	return all
}

// recordCurrent records the current versions that mounted successfully, so that the node rejects older versions from
// now on.
func (c *Cache) recordCurrent() {
	for _, v := range c.current() {
		if slices.Contains(c.MountedDigests(), v.Digest) {
			if err := c.verifier.markCurrent(v); err != nil {
				c.cfg.Log.Warn("failed to record the version's signing time", "digest", v.Digest, "err", err)
			}
		}
	}
}

// needed returns the versions that the node needs, most urgent first.
func (c *Cache) needed() []*v1.SystemVersion {
	all := append(c.cfg.InUse(), c.current()...)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.wanted {
		all = append(all, cmp.Or(s.Next, s.Current))
	}
	return all
}

// sweep removes all versions that are neither in needed nor in use.
func (c *Cache) sweep(needed []*v1.SystemVersion) {
	isNeeded := func(name string) bool {
		return slices.ContainsFunc(needed, func(v *v1.SystemVersion) bool { return name == v.Digest || name == v.Digest+partialSuffix })
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	needed = append(c.cfg.InUse(), needed...) // under the lock, so that Await never returns a mount that is about to be removed
	maps.DeleteFunc(c.failures, func(digest string, _ error) bool { return !isNeeded(digest) })
	for digest := range c.mounts {
		if !isNeeded(digest) {
			c.remove(digest)
		}
	}
	files, err := os.ReadDir(c.cfg.Dir)
	for _, f := range files {
		if !isNeeded(f.Name()) {
			err = errors.Join(err, os.Remove(c.file(f.Name())))
		}
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		c.cfg.Log.Warn("failed to remove unused systems", "err", err)
	}
}

// ensureMounted fetches and mounts a version unless it is already mounted. It returns true if this call mounted the
// version.
func (c *Cache) ensureMounted(ctx context.Context, v *v1.SystemVersion) bool {
	if slices.Contains(c.MountedDigests(), v.Digest) {
		return false
	}
	m, err := c.mount(ctx, v)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.failures, v.Digest)
	if err == nil {
		c.mounts[v.Digest] = m
	} else if ctx.Err() == nil && !errors.Is(err, errUnwanted) {
		c.recordFailure(v.Digest, err)
	}
	wake.All(&c.changed)
	return err == nil
}

func (c *Cache) mount(ctx context.Context, v *v1.SystemVersion) (Mount, error) {
	file := c.file(v.Digest)
	_, statErr := os.Stat(file)
	if err := c.verifier.admit(v, statErr == nil); err != nil {
		return nil, err
	}
	if err := c.fetch(ctx, v); err != nil {
		return nil, err
	}
	m, err := c.cfg.Mount(file, v)
	if err == nil && v.Kernel != "" {
		if err = c.load(m, v); err == nil {
			m, err = c.startDaemons(ctx, m, v.Digest)
		}
		if err != nil {
			err = errors.Join(err, m.Close())
		}
	}
	if err != nil && !intact(file, v) {
		err = errors.Join(errCorrupt, os.Remove(file))
	}
	return m, err
}

func (c *Cache) unmount() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for digest, m := range c.mounts {
		if err := m.Close(); err != nil {
			c.cfg.Log.Warn("failed to unmount system", "digest", digest, "err", err)
		}
	}
	clear(c.mounts)
}
