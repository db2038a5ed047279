// Package systems keeps the systems of a node: it fetches those of the node's partitions ahead, mounts them, gives them to
// other nodes, and fetches a damaged one again. Extensions go the same way, and are loaded when they are mounted.
//
// A file has its digest as its name only after its content was checked. Mounts end with the agent; running jobs keep their own.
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
	"github.com/runink/runink/internal/signer"
)

const (
	syncEvery = 10 * time.Second       // at rest, and to keep a source
	turnEvery = 500 * time.Millisecond // while the node waits for a source
)

// Mount is a mounted version.
type Mount interface {
	Root() string
	Damaged() (bool, error)
	Close() error
}

// Config is what a Cache needs.
type Config struct {
	Dir    string // for the files
	Leader v1.SystemServiceClient
	// Download gets a blob from the control nodes, from an offset on.
	Download func(ctx context.Context, digest string, offset int64, w io.Writer) error
	Peers    *http.Client // to other nodes
	// Rate is how many bytes a second the node may fetch; 0 is any number.
	Rate func() int64
	// Room fails if the disk cannot take so many bytes more.
	Room  func(bytes int64) error
	Mount func(file string, v *v1.SystemVersion) (Mount, error)
	// Verifies says that a mount checks each block that it reads. Otherwise a file that was left is checked as a whole.
	Verifies bool
	// InUse returns the versions of the node's jobs.
	InUse func() []*v1.SystemVersion
	// Signer is the fingerprint of the key that must have signed each version; empty: none.
	Signer    string
	Kernel    *Kernel // nil on a host, which has its own drivers
	TimeScale float64
	Log       *slog.Logger
}

// Cache is safe for concurrent use. Run does its work.
type Cache struct {
	cfg   Config
	wake  chan struct{}
	trust trust

	mu      sync.Mutex
	wanted  []*v1.System
	chosen  choice
	exports []*v1.NFSExport
	mounts  map[string]Mount // by digest
	trouble map[string]error // by digest: why the node cannot use a version
	changed chan struct{}    // is closed when one of the two has changed

	// The repair is too quick for an operator to see the trouble.
	damage    error
	damagedAt time.Time
}

// New returns a cache without mounts.
func New(cfg Config) *Cache {
	return &Cache{
		cfg: cfg, wake: make(chan struct{}, 1), mounts: map[string]Mount{}, trouble: map[string]error{}, changed: make(chan struct{}),
		trust: trust{cfg.Signer, cfg.Dir + "-signed.json", map[string]signer.Statement{}}, chosen: cfg.Kernel.choose(nil),
	}
}

func (c *Cache) scaled(d time.Duration) time.Duration {
	return time.Duration(float64(d) * c.cfg.TimeScale)
}

func (c *Cache) file(digest string) string { return filepath.Join(c.cfg.Dir, digest) }

func (c *Cache) poke() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// errDamaged is the trouble that passes by itself.
var errDamaged = errors.New("a block is damaged; the node fetches it again")

// ErrLoading keeps work off a node until it has its drivers.
var ErrLoading = errors.New("the node is fetching and loading it")

// Await returns a version when it is mounted. Config.InUse must have it.
func (c *Cache) Await(ctx context.Context, digest string) (Mount, error) {
	for {
		c.mu.Lock()
		m, err, changed := c.mounts[digest], c.trouble[digest], c.changed
		c.mu.Unlock()
		if m != nil || err != nil && !errors.Is(err, errDamaged) {
			return m, err
		}
		c.poke()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Check looks for damaged blocks, and returns why the node should take no new work.
func (c *Cache) Check() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for digest, m := range c.mounts {
		if damaged, err := m.Damaged(); err != nil {
			return err
		} else if damaged {
			c.drop(digest)
			c.fail(digest, errDamaged)
			c.poke()
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(c.trouble)) {
		return c.trouble[digest]
	}
	for _, name := range c.chosen.names() {
		if c.mounts[c.chosen.builds[name].Digest] == nil {
			return fmt.Errorf("extension %s: %w", name, ErrLoading)
		}
	}
	return c.chosen.err
}

// fail records why the node cannot use a version.
func (c *Cache) fail(digest string, err error) {
	if c.trouble[digest] = c.named(digest, err); errors.Is(err, errDamaged) {
		c.damage, c.damagedAt = c.named(digest, errors.New("a block was damaged within the last hour; check this node's disk and memory")), time.Now()
	}
}

func (c *Cache) named(digest string, err error) error {
	if hint := errs.HintOf(err); hint != "" {
		err = fmt.Errorf("%w; %s", err, hint)
	}
	for name, b := range c.chosen.builds {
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

// drop unmounts a version and removes its file.
func (c *Cache) drop(digest string) {
	if err := errors.Join(c.mounts[digest].Close(), os.RemoveAll(c.file(digest))); err != nil {
		c.cfg.Log.Warn("a system was not removed", "digest", digest, "err", err)
	}
	delete(c.mounts, digest)
}

// Room returns the bytes that the node's extensions and two versions of each of its systems take.
func (c *Cache) Room() (bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.wanted {
		bytes += 2 * max(s.Current.GetSize(), s.Next.GetSize())
	}
	for _, b := range c.chosen.builds {
		bytes += b.Size
	}
	return bytes
}

// Exports returns what every job on the node's systems mounts.
func (c *Cache) Exports() []*v1.NFSExport {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.exports
}

// Held returns the digests of the mounted versions.
func (c *Cache) Held() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.mounts))
}

// ask tells the leader what the node has, and takes over which systems it should have.
func (c *Cache) ask(ctx context.Context, fetch string, failed []string) (*v1.SystemSource, error) {
	ctx, cancel := context.WithTimeout(ctx, c.scaled(syncEvery))
	defer cancel()
	answer, err := c.cfg.Leader.Sync(ctx, &v1.SyncSystemsRequest{Held: c.Held(), Fetch: fetch, Failed: failed, Loaded: c.Mounted().Extensions})
	if err != nil {
		return nil, err
	}
	chosen := c.cfg.Kernel.choose(answer.Extensions)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted, c.exports, c.chosen = answer.Systems, answer.Exports, chosen
	return answer.Source, nil
}

// Refresh asks the leader which systems the node should have, unless it knows of some.
func (c *Cache) Refresh(ctx context.Context) error {
	if c.Room() > 0 || len(c.cfg.InUse()) > 0 {
		return nil
	}
	_, err := c.ask(ctx, "", nil)
	c.poke()
	return err
}

// Run keeps the systems until ctx ends, and then unmounts them.
func (c *Cache) Run(ctx context.Context) {
	defer c.unmount()
	for known := false; ctx.Err() == nil; {
		// A leader of an earlier release has no systems, and a node that has no leader says so elsewhere.
		_, err := c.ask(ctx, "", nil)
		known = known || err == nil
		kept, progress := c.kept(), false
		if known {
			c.settle()
			c.sweep(kept)
		}
		for _, v := range kept {
			if progress = c.provide(ctx, v); progress {
				break
			}
		}
		if !progress {
			select {
			case <-c.wake:
			case <-time.After(apiclient.InStep(c.scaled(syncEvery))):
			case <-ctx.Done():
			}
		}
	}
}

// current returns the versions that new work needs.
func (c *Cache) current() (all []*v1.SystemVersion) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range c.chosen.names() {
		all = append(all, c.chosen.builds[name])
	}
	for _, s := range c.wanted {
		all = append(all, s.Current)
	}
	return all
}

// settle has the node refuse what is older than the current versions that work.
func (c *Cache) settle() {
	for _, v := range c.current() {
		if slices.Contains(c.Held(), v.Digest) {
			if err := c.trust.settle(v); err != nil {
				c.cfg.Log.Warn("the age of a version was not recorded", "digest", v.Digest, "err", err)
			}
		}
	}
}

// kept returns the versions that the node needs, the most urgent first.
func (c *Cache) kept() []*v1.SystemVersion {
	all := append(c.cfg.InUse(), c.current()...)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.wanted {
		all = append(all, cmp.Or(s.Next, s.Current))
	}
	return all
}

// sweep removes all other versions.
func (c *Cache) sweep(kept []*v1.SystemVersion) {
	keeps := func(name string) bool {
		return slices.ContainsFunc(kept, func(v *v1.SystemVersion) bool { return name == v.Digest || name == v.Digest+partial })
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	kept = append(c.cfg.InUse(), kept...) // under the lock, so that Await returns no mount that is about to go
	maps.DeleteFunc(c.trouble, func(digest string, _ error) bool { return !keeps(digest) })
	for digest := range c.mounts {
		if !keeps(digest) {
			c.drop(digest)
		}
	}
	files, err := os.ReadDir(c.cfg.Dir)
	for _, f := range files {
		if !keeps(f.Name()) {
			err = errors.Join(err, os.Remove(c.file(f.Name())))
		}
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		c.cfg.Log.Warn("unused systems were not removed", "err", err)
	}
}

// provide fetches and mounts a version if the node lacks it, and reports whether it did.
func (c *Cache) provide(ctx context.Context, v *v1.SystemVersion) bool {
	if slices.Contains(c.Held(), v.Digest) {
		return false
	}
	m, err := c.mount(ctx, v)
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.trouble, v.Digest); err == nil {
		c.mounts[v.Digest] = m
	} else if ctx.Err() == nil && !errors.Is(err, errUnwanted) {
		c.fail(v.Digest, err)
	}
	close(c.changed)
	c.changed = make(chan struct{})
	return err == nil
}

func (c *Cache) mount(ctx context.Context, v *v1.SystemVersion) (Mount, error) {
	file := c.file(v.Digest)
	_, absent := os.Stat(file)
	if err := c.trust.admit(v, absent == nil); err != nil {
		return nil, err
	}
	if err := c.fetch(ctx, v); err != nil {
		return nil, err
	}
	m, err := c.cfg.Mount(file, v)
	if err == nil && v.Kernel != "" {
		if err = c.load(m, v); err != nil {
			err = errors.Join(err, m.Close())
		}
	}
	if err != nil && !intact(file, v) {
		err = errors.Join(errDamaged, os.Remove(file))
	}
	return m, err
}

func (c *Cache) unmount() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for digest, m := range c.mounts {
		if err := m.Close(); err != nil {
			c.cfg.Log.Warn("a system was not unmounted", "digest", digest, "err", err)
		}
	}
	clear(c.mounts)
}
