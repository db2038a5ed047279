package queries

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/feature"
)

// The query log is separate from the audit log, and each herd has its own. A dashboard sends so many statements that they
// would soon displace all other records.
const (
	records     barn.Table[record] = "/querylog/"   // by herd and number
	lastNumbers barn.Table[uint64] = "/querycount/" // by herd

	cmdRecord = "queries.record"

	keptRecords     = 10_000
	defaultLogLimit = 100
)

// record is also the payload of cmdRecord, which sets the time and the principal.
type record struct {
	Herd      string      `json:"herd"`
	Time      time.Time   `json:"time,omitzero"`
	Principal string      `json:"principal,omitempty"`
	Statement string      `json:"statement"`
	Tables    []tableRead `json:"tables"`
}

type tableRead struct {
	Name    string `json:"name"`
	Version int    `json:"version"`
	Masked  bool   `json:"masked,omitempty"`
}

func recordKey(herd string, number uint64) string { return fmt.Sprintf("%s/%016x", herd, number) }

// LogPrefix returns the prefix of the keys of a herd's records.
func LogPrefix(herd string) string { return string(records) + herd + "/" }

func register(reg *barn.Registry) {
	reg.Handle(cmdRecord, 1, barn.JSONHandler(addRecord), barn.Unaudited())
}

func addRecord(tx *barn.Tx, m barn.Meta, r record) (uint64, error) {
	number, _, err := lastNumbers.Get(tx, r.Herd)
	if err != nil {
		return 0, err
	}
	number++
	if number > keptRecords {
		records.Delete(tx, recordKey(r.Herd, number-keptRecords))
	}
	r.Time = m.Time
	r.Principal = m.Principal
	return number, cmp.Or(lastNumbers.Put(tx, r.Herd, number), records.Put(tx, recordKey(r.Herd, number), r))
}

func deleteLog(tx *barn.Tx, _ barn.Meta, herd string) error {
	if tx.Has(feature.ManagedTables) {
		records.DeleteAll(tx, herd+"/")
		lastNumbers.Delete(tx, herd)
	}
	return nil
}

// Log implements QueryService.
func (s *server) Log(ctx context.Context, req *v1.QueryLogRequest) (*v1.QueryLogResponse, error) {
	v, err := s.view(ctx, req.GetHerd())
	if err != nil {
		return nil, err
	}
	number, _, err := lastNumbers.Get(v, req.GetHerd())
	if err != nil {
		return nil, err
	}
	if req.GetBefore() > 0 {
		number = min(number, req.GetBefore()-1)
	}
	out := &v1.QueryLogResponse{}
	for range cmp.Or(req.GetLimit(), defaultLogLimit) {
		r, exists, err := records.Get(v, recordKey(req.GetHerd(), number))
		if !exists {
			return out, err
		}
		entry := &v1.QueryRecord{Number: number, Time: timestamppb.New(r.Time), Principal: r.Principal, Statement: r.Statement}
		for _, t := range r.Tables {
			entry.Tables = append(entry.Tables, &v1.QueriedTable{Name: t.Name, Version: int32(t.Version), Masked: t.Masked})
		}
		out.Queries = append(out.Queries, entry)
		number--
	}
	return out, nil
}
