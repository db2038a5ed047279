package forgetting

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/queries"
	"github.com/runink/runink/internal/errs"
)

type attempt struct {
	Slice string `json:"slice"`
	Epoch uint64 `json:"epoch"`
}

// eraseLogs deletes the log of each ended attempt that has the subject, or that cannot be read.
func (w *sweep) eraseLogs(ctx context.Context, r *storedRun) error {
	all, err := model.SliceStates(r.view, r.ID, -1)
	if err != nil {
		return err
	}
	for _, s := range model.Hosts(all) {
		var epochs []uint64
		for _, earlier := range s.EarlierAttempts {
			epochs = append(epochs, earlier.Epoch)
		}
		if s.Node != "" && (s.Phase == model.SliceExited || r.state.Final()) {
			epochs = append(epochs, s.Epoch)
		}
		for _, epoch := range slices.DeleteFunc(epochs, s.HasEmptyLog) {
			if err := w.eraseLog(ctx, r, attempt{s.Name, epoch}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *sweep) eraseLog(ctx context.Context, r *storedRun, a attempt) error {
	if isDeleted, err := lifecycle.IsLogDeleted(r.view, r.ID, a.Slice, a.Epoch); err != nil || isDeleted {
		return err
	}
	streams := map[string][]byte{} // A node keeps a few MiB of each.
	readErr := w.runs.Logs(ctx, &v1.RunLogsRequest{Id: r.ID, Slice: a.Slice, Epoch: a.Epoch}, func(c *v1.RunLogChunk) error {
		streams[c.Stream] = append(streams[c.Stream], c.Data...)
		return nil
	})
	if readErr != nil && !errs.IsAny(readErr, errs.NotFound, errs.Unavailable, errs.Corrupt) {
		return readErr
	}
	if readErr == nil && !mentions(w.inTexts, string(streams["stdout"])) && !mentions(w.inTexts, string(streams["stderr"])) {
		return nil
	}
	return w.change(ctx, cmdStripRun, stripping{Run: r.ID, Log: &a}, r.ID, fmt.Sprintf("log of slice %s, attempt %d", a.Slice, a.Epoch), "deleted")
}

// eraseMessages redacts the errors and other reports in the records of a run and of its slices.
func (w *sweep) eraseMessages(ctx context.Context, r *storedRun) error {
	members := []string{"reason", "hint", "last", "message", "detail", "why", "first_rows"}
	for _, prefix := range []string{model.StatePrefix + r.ID, model.SliceKey(r.ID, "")} {
		for key, value := range barn.Scan(r.view, prefix) {
			if err := w.redactMembers(ctx, key, value, members, r.ID, "messages"); err != nil {
				return err
			}
		}
	}
	return nil
}

// eraseQueryLog redacts the statements. They have no literals, but a user may have put a value in double quotes.
func (w *sweep) eraseQueryLog(ctx context.Context) error {
	for key, value := range barn.Scan(w.start, queries.LogPrefix(w.record.Herd)) {
		err := w.redactMembers(ctx, key, value, []string{"statement"}, "", "statement in the query log")
		if err := w.reportFailure(ctx, "", err, "repeat the command"); err != nil {
			return err
		}
	}
	return nil
}

// redactMembers redacts the text in the members of a record that have the given names.
func (w *sweep) redactMembers(ctx context.Context, key string, value barn.Value, members []string, run, location string) error {
	redacted, err := editStrings(value.Data, func(path []string, text string) string {
		isWait := len(path) > 1 && path[0] == "waits" // a map
		if isWait || slices.Contains(members, path[len(path)-1]) {
			return w.redact(text)
		}
		return text
	})
	if err != nil || redacted == nil {
		return err
	}
	return w.change(ctx, cmdRedact, redaction{key, value.Rev, redacted}, run, location, "redacted")
}

const cmdRedact = "forgetting.redact"

// redaction is the payload of cmdRedact.
type redaction struct {
	Key    string          `json:"key"`
	Rev    uint64          `json:"rev"`
	Record json.RawMessage `json:"record"`
}

func redactRecord(tx *barn.Tx, p redaction) error {
	tx.Audit(map[string]string{"record": strings.TrimPrefix(p.Key, "/")})
	current, exists := tx.Get(p.Key)
	if !exists {
		return nil
	}
	if current.Rev != p.Rev {
		return errs.E(errs.Conflict, op, "the record has changed during the search")
	}
	tx.Put(p.Key, p.Record)
	return nil
}
