package mysql

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/runink/runink/sdk/connector"
)

// position is everything that the reader needs to resume. It is stored as the GTIDs, a space, and a JSON object.
type position struct {
	gtids gomysql.GTIDSet // the transactions that have been read

	Flavour string `json:"flavour"`
	// Last identifies the last transaction that was read, if any.
	Last lastTransaction `json:"last,omitzero"`
	// Withheld is true from the start of a snapshot until all tables are consistent.
	Withheld bool `json:"withheld,omitempty"`
	// Seen includes every transaction that an unfinished snapshot may have seen. It can be ahead of gtids.
	Seen   string                 `json:"seen,omitempty"`
	Tables map[string]*tableState `json:"tables"` // by block name
}

// lastTransaction detects a server that was restored from a backup and has given the same GTIDs to other transactions.
type lastTransaction struct {
	Server string `json:"server"`
	After  string `json:"after"` // the position before the transaction
	Time   uint32 `json:"time"`
	Offset uint32 `json:"offset"`
}

// tableState is the part of a position that belongs to one source block.
type tableState struct {
	definition
	Stage stage `json:"stage"`
	// Cursor holds the key of the last row that the snapshot has read, as SQL literals.
	Cursor []string `json:"cursor,omitempty"`
	// Part is the index of the definition's part that the snapshot is reading.
	Part int `json:"part,omitempty"`
	// InexactLinks is true if a stored link may not be found by its ID.
	InexactLinks bool `json:"inexact_links,omitempty"`
}

// stage is the progress of a table's snapshot.
type stage string

const (
	stageStale    stage = "stale" // the snapshot has not started, so logged rows are ignored
	stageScanning stage = "scanning"
	stageComplete stage = "complete"
)

func (p *position) encode() (string, error) {
	details, err := json.Marshal(p)
	return p.gtids.String() + " " + string(details), err
}

func parsePosition(text string) (p position, err error) {
	gtids, details, _ := strings.Cut(text, " ")
	if err = json.Unmarshal([]byte(details), &p); err == nil {
		p.gtids, err = gomysql.ParseGTIDSet(p.Flavour, gtids)
	}
	if err != nil {
		return p, errRereadNeeded("the stored position is invalid: %w", err)
	}
	return p, nil
}

func errRereadNeeded(format string, args ...any) error {
	return connector.Invalid("connect to a server that has the complete log, or run the pipeline once with --reread", format, args...)
}

func (s *server) identity() string {
	return s.variables["server_id"] + "/" + s.variables["server_uuid"]
}

// checkHistory returns an error if the server lacks transactions that the pipeline has read. The server itself checks
// the opposite, that it can send all transactions that the pipeline has not read.
func (r *cdcReader) checkHistory(ctx context.Context) error {
	if r.pos.Flavour != r.server.flavour() {
		return errRereadNeeded("the stored GTIDs are from %s, but the server is %s", r.pos.Flavour, r.server.flavour())
	}
	logged, err := r.server.logged(ctx)
	if err != nil {
		return err
	}
	seen, err := gomysql.ParseGTIDSet(r.pos.Flavour, r.pos.Seen)
	if err != nil {
		return err
	}
	for _, read := range []gomysql.GTIDSet{r.pos.gtids, seen} {
		if !logged.Contain(read) {
			return errRereadNeeded("the server is behind the pipeline, as after a failover to a lagging replica or a restore: it is at %q, but %q was read", logged, read)
		}
	}
	if r.pos.Last.Server != r.server.identity() {
		return nil
	}
	first, err := r.firstTransactionAfter(ctx, r.pos.Last.After)
	switch {
	case hasNumber(err, erLogUnavailable): // a transaction that has been read may be purged
		return nil
	case err != nil:
		return fmt.Errorf("look up the last transaction that was read: %w", err)
	case first.Timestamp != r.pos.Last.Time || first.LogPos != r.pos.Last.Offset:
		return errRereadNeeded("the server has different transactions under the GTIDs %s, as after a restore or a reset of its binary log", r.pos.gtids)
	}
	return nil
}

func (r *cdcReader) firstTransactionAfter(ctx context.Context, gtids string) (*replication.EventHeader, error) {
	from, err := gomysql.ParseGTIDSet(r.pos.Flavour, gtids)
	if err != nil {
		return nil, err
	}
	log, err := r.openLog(ctx, from)
	if err != nil {
		return nil, err
	}
	defer log.close()
	for {
		e, err := log.next()
		if err != nil {
			return nil, err
		}
		if _, ok := e.Event.(gomysql.BinlogGTIDEvent); ok {
			return e.Header, nil
		}
	}
}
