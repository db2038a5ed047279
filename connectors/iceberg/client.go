package iceberg

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"time"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
)

// catalog keeps the current metadata of one table.
type catalog interface {
	// load returns errNoTable if the table does not exist. A catalog with a cache may return an earlier state.
	load(ctx context.Context) (*table, error)
	// create returns errConflict if the table exists.
	create(ctx context.Context, d *definition) error
	// commit applies an update atomically. It returns errConflict if the table's snapshot or schema is no longer that of
	// base. After any error, including errConflict, the update may nevertheless have been applied.
	commit(ctx context.Context, base *table, u *update) error
	// preview returns the table that create would make, so that its files can be written first. It returns nil if only
	// create can tell where they belong.
	preview(d *definition) (*table, error)
}

var (
	errNoTable  = errors.New("there is no Iceberg table")
	errConflict = errors.New("another writer changed the table")
	errStale    = errors.New("the catalog has returned an outdated version of the table")
)

// tables implements the connector. It keeps the client of the last endpoint.
type tables struct {
	endpoint connector.Endpoint
	client   *client
}

// client accesses one table. It is not safe for concurrent use.
type client struct {
	options
	catalog catalog
	store   *storage
	// budget is the memory, in bytes, for each of: the keys, the open data file, and the rows that wait for it.
	budget  int
	backoff retry.Backoff
	swept   time.Time    // see cleanUp
	newest  tableVersion // the newest version that the client has loaded or committed

	listed *connector.TableSchema
	// planned holds the files with deletes of the snapshot that is being read.
	planned *deletePlan
}

func (s *tables) open(e connector.Endpoint) (*client, error) {
	if last := s.endpoint; s.client != nil && last.URI == e.URI && last.Auth == e.Auth && last.Sink == e.Sink && maps.Equal(last.Options, e.Options) {
		return s.client, nil
	}
	o, err := parseOptions(e)
	if err != nil {
		return nil, err
	}
	login, storeSecret, err := splitSecret(e.Auth)
	if err != nil {
		return nil, err
	}
	c := &client{
		options: o, store: &storage{Store: lake.NewStore(e.Options, storeSecret), cache: map[string][]byte{}},
		budget: int(min(debug.SetMemoryLimit(-1)/4, 128<<20)), backoff: retry.Jittered(50*time.Millisecond, 2*time.Second),
	}
	if o.catalogURL != "" {
		c.catalog, err = newRESTCatalog(e, login, storeSecret, c.store.Store)
	} else {
		c.catalog, err = newDirectory(e, c.store)
	}
	if err != nil {
		return nil, err
	}
	s.endpoint, s.client = e, c
	return c, nil
}

func isPermanent(err error) bool {
	e, ok := errors.AsType[*connector.Error](err)
	return ok && e.Permanent
}

// Beyond these limits, retrying is left to the run.
const (
	maxFailures  = 4
	maxConflicts = 30
)

// tableVersion orders the states of a table. Not even a rollback lowers its last sequence number.
type tableVersion struct {
	uuid     string
	sequence int64
}

// load waits for a version of the table that is at least as new as those that the client has seen.
func (c *client) load(ctx context.Context) (*table, error) {
	for backoff := c.backoff; ; {
		t, err := c.catalog.load(ctx)
		if err == nil && t.UUID == c.newest.uuid && t.LastSequenceNumber < c.newest.sequence {
			err = errStale
		}
		if err == nil {
			t.store, t.budget = c.store, c.budget
			c.newest = tableVersion{t.UUID, t.LastSequenceNumber}
			return t, nil
		}
		if !isPermanent(err) && backoff.Retries() < maxFailures && backoff.Wait(ctx) == nil {
			continue
		}
		if errors.Is(err, errStale) { // The table may have been restored from a backup, which the ledger must get to see.
			c.newest = tableVersion{}
		}
		return nil, err
	}
}

// change commits the update that prepare makes for the table's current version, and starts again after a conflict or a
// failure. A commit can succeed although it reports an error, so prepare must return nil if its work is already done.
func (c *client) change(ctx context.Context, prepare func(*table) (*update, error)) error {
	var abandoned []string
	for backoff, failures := c.backoff, 0; ; {
		t, err := c.load(ctx)
		if err != nil && failures > 0 {
			err = errUnconfirmed(err)
		}
		if err == nil {
			err = t.checkWritable()
		}
		if err != nil {
			return err
		}
		u, err := prepare(t)
		if u == nil || err != nil {
			return err
		}
		switch err = c.catalog.commit(ctx, t, u); {
		case err == nil:
			if u.snapshot != nil {
				c.newest.sequence = u.snapshot.SequenceNumber
			}
			c.store.discard(ctx, append(abandoned, u.obsolete...)) // only now is it certain that the earlier attempts will never be applied
			return nil
		case isPermanent(err):
			return err
		case !errors.Is(err, errConflict):
			if failures++; failures == maxFailures {
				return errUnconfirmed(err)
			}
		case backoff.Retries() >= maxConflicts:
			return &connector.Error{Err: fmt.Errorf("%d commits in a row conflicted: %w", backoff.Retries(), err), Hint: "let the table's writers commit less often"}
		}
		abandoned = append(abandoned, u.written...)
		if err := backoff.Wait(ctx); err != nil {
			return err
		}
	}
}

func errUnconfirmed(err error) error {
	return fmt.Errorf("the outcome of a commit is unknown: %w", err)
}
