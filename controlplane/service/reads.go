package service

import (
	"context"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
)

// Read describes data that a caller is about to receive. Its fields are as in v1.DataRead.
type Read struct {
	Herd, Kind, Object, Run string
	Masked                  bool
}

// maxPendingReads limits the distinct reads of a herd that wait to be stored. Further ones are only counted, by principal.
const maxPendingReads = 10_000

// ReadLog collects the reads that a replica serves, until the audit service stores them. The zero value is ready to use.
type ReadLog struct {
	mu     sync.Mutex
	byHerd map[string][]*v1.DataRead
	equal  map[principalRead]*v1.DataRead
}

type principalRead struct {
	Read
	principal string
}

// Add records a read by the caller in ctx, unless that is a node. It never waits for the disk or the network.
func (l *ReadLog) Add(ctx context.Context, r Read) {
	caller := CallerOf(ctx)
	if caller.IsNode() {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	key := principalRead{r, caller.String()}
	if l.equal[key] == nil && len(l.byHerd[r.Herd]) >= maxPendingReads {
		key.Object, key.Run = "(too many to list)", ""
	}
	if l.equal[key] == nil {
		read := &v1.DataRead{Time: timestamppb.Now(), Principal: key.principal, Kind: key.Kind, Object: key.Object, Run: key.Run, Masked: key.Masked}
		mapsx.Set(&l.equal, key, read)
		mapsx.Set(&l.byHerd, r.Herd, append(l.byHerd[r.Herd], read))
	}
	l.equal[key].Count++
}

// Take removes and returns the collected reads, by herd.
func (l *ReadLog) Take() map[string][]*v1.DataRead {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.byHerd
	l.byHerd, l.equal = nil, nil
	return taken
}
