package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

var errCrashed = errors.New("an oracle crashed")

// restart reports a crash, and prepares the oracles for the next file. The rest of this file cannot run, because its
// tables are lost.
func (r *runner) restart(ctx context.Context, file string, crash error) error {
	db, err := openDatabase(ctx, r.root, r.db.dir, r.sqlite, r.timeout)
	if err != nil {
		return errors.Join(crash, err)
	}
	fmt.Fprintf(r.out, "%s: skipped the rest of the file: %.400q\n", file, errors.Join(crash, r.db.Close()))
	r.db = db
	if err := r.pg.reconnect(ctx); err != nil {
		return errors.Join(crash, err)
	}
	if !r.postgres {
		return nil
	}
	return r.setUpRegression(ctx, filepath.Dir(file))
}
