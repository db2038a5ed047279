package iceberg

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"

	icecatalog "github.com/apache/iceberg-go/catalog"
	icetable "github.com/apache/iceberg-go/table"
)

// A task creates a missing table in a REST catalog, so an aborted publication must drop it. A catalog has no
// conditional drop, and another writer could commit between a check and the drop. The table is therefore renamed first,
// which keeps writers out, and is checked again under its new name. That name follows from the publication, so a
// repeated abort finishes the work of a killed one.

// propertyCreator holds the digest of the publication whose task has created the table.
const propertyCreator = "runink.created-by"

// isUntouchedSince reports whether a publication has created the table, and nobody has added rows or columns since.
func (t *table) isUntouchedSince(publication string) bool {
	return t.Properties[propertyCreator] == publication && len(t.Snapshots) == 0 && len(t.Schemas) == 1
}

// withdrawTable drops the table if only the current publication has used it. Its files must have been deleted.
func (c *client) withdrawTable(ctx context.Context) error {
	r, ok := c.catalog.(*restCatalog)
	if !ok {
		return nil
	}
	isUnused, err := c.hasUnusedTable(ctx)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	aside := append(slices.Clone(icecatalog.NamespaceFromIdent(r.identifier)), "runink_aborted_"+c.store.publication)
	if isUnused {
		if err := r.rename(ctx, r.identifier, aside); isRefusal(err) {
			slog.Warn("the empty table that the run has created stays, because it cannot be renamed", "error", err)
			return nil
		} else if err != nil {
			return err
		}
	}
	return r.dropOrRestore(ctx, aside, c.store.publication, isUnused)
}

func isRefusal(err error) bool { return isPermanent(err) || errors.Is(err, errConflict) }

func (c *client) hasUnusedTable(ctx context.Context) (bool, error) {
	t, err := c.load(ctx)
	if errors.Is(err, errNoTable) {
		return false, nil
	}
	if err != nil || !t.isUntouchedSince(c.store.publication) {
		return false, err
	}
	others, err := c.store.ListPrefix(ctx, t.directory("data"), ownPrefix) // Another run may have staged files.
	return len(others) == 0, err
}

// dropOrRestore deals with the table that has been moved aside, if there is one. Unless isExpected is true, a catalog
// that denies access to the name is taken to have no such table.
func (r *restCatalog) dropOrRestore(ctx context.Context, aside icetable.Identifier, publication string, isExpected bool) error {
	x, err := r.call(ctx, "", func(ctx context.Context) error {
		_, err := r.session.LoadTable(ctx, aside)
		return err
	})
	if x.status == http.StatusNotFound || isPermanent(err) && !isExpected {
		return nil
	} else if err != nil {
		return err
	}
	t, _, err := r.parseResponse(x)
	if err != nil {
		return err
	}
	if t.isUntouchedSince(publication) {
		// A purge could delete the files of a new table in the same location.
		if _, err = r.call(ctx, "", func(ctx context.Context) error { return r.session.DropTable(ctx, aside) }); !isRefusal(err) {
			return err
		}
		slog.Warn("the empty table that the run has created stays, because it cannot be dropped", "error", err)
	}
	if err := r.rename(ctx, aside, r.identifier); err != nil {
		return fmt.Errorf("give the table %s its original name: %w", aside[len(aside)-1], err)
	}
	return nil
}

func (r *restCatalog) rename(ctx context.Context, from, to icetable.Identifier) error {
	_, err := r.call(ctx, "", func(ctx context.Context) error {
		// The library goes on to load the table, and that response must not replace the one that counts.
		exchangeOf(ctx).amend = func(request *http.Request) error {
			if request.Method == http.MethodGet {
				return errors.ErrUnsupported
			}
			return nil
		}
		_, err := r.session.RenameTable(ctx, from, to)
		return err
	})
	return err
}
