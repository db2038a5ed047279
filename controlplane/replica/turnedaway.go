package replica

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// TurnedAway remembers strangers that were refused, for the operator's eyes: a machine with a wrong pin
// or a mistyped token is seen nowhere else. It is in this process's memory only. Safe for
// concurrent use.
type TurnedAway struct {
	mu  sync.Mutex
	all []strangerRefused // oldest first
}

type strangerRefused struct {
	entry *v1.AuditEntry
	from  string
}

// Bounds of TurnedAway: all, and those of one address.
const (
	maxTurnedAway = 512
	eachTurned    = 8
)

// Add remembers a refusal, in place of the oldest one of the same address if there are many. index
// is that of the newest entry that Barn has.
func (t *TurnedAway) Add(index uint64, from, action string, detail map[string]string, why string) {
	detail["remote"], detail["reason"], detail["kept"] = from, strings.ToValidUTF8(why[:min(len(why), 500)], ""), "in memory"
	t.mu.Lock()
	defer t.mu.Unlock()
	oldest, n := 0, 0
	for i, r := range slices.Backward(t.all) {
		if r.from == from {
			oldest, n = i, n+1
		}
	}
	if n >= eachTurned || len(t.all) >= maxTurnedAway {
		t.all = slices.Delete(t.all, oldest, oldest+1)
	}
	t.all = append(t.all, strangerRefused{from: from, entry: &v1.AuditEntry{
		Index: index, Time: timestamppb.Now(), Principal: "anonymous", Action: action, Outcome: errs.Denied.String(), Detail: detail,
	}})
}

// Newest returns the refusals behind a log index, newest first.
func (t *TurnedAway) Newest(after uint64) []*v1.AuditEntry {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []*v1.AuditEntry
	for _, r := range slices.Backward(t.all) {
		if r.entry.Index > after {
			out = append(out, r.entry)
		}
	}
	return out
}

// Record remembers what a control node has turned away. index is as in Add.
func (t *TurnedAway) Record(index uint64, req *v1.RecordRefusalRequest) {
	detail := map[string]string{"what": req.GetWhat()}
	maps.Copy(detail, req.GetDetail())
	t.Add(index, detail["remote"], identity.CmdRefused, detail, req.GetWhy())
}
