package barn

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/feature"
)

// DefaultAuditLimit is the number of audit records that a replica retains unless Tx.SetAuditLimit has set another limit. The
// oldest records are removed first, at the same log entry on every replica. A record takes a few hundred bytes. To
// keep records for longer, export them.
const DefaultAuditLimit = 64 << 10

const (
	auditStatePrefix = internalPrefix + "audit/"
	auditLimitKey    = auditStatePrefix + "kept"    // the limit set by SetAuditLimit
	auditRemovedKey  = auditStatePrefix + "removed" // the key of the newest record that was removed
)

// SetAuditLimit sets the number of audit records to retain, starting with this command. It requires state version 2.
func (tx *Tx) SetAuditLimit(n int) { tx.put(auditLimitKey, strconv.AppendInt(nil, int64(n), 10)) }

// auditLimit returns the number of audit records to retain.
func (r *retentionState) auditLimit(tx *Tx) int {
	v, ok := tx.kv.Get(auditLimitKey)
	if !ok {
		return r.limits.audits
	}
	n, err := strconv.Atoi(string(v.Data))
	if err != nil {
		panic(fmt.Sprintf("barn: cannot parse the audit record limit: %v", err)) // only SetAuditLimit writes this key
	}
	return n
}

// AuditRecord is the value stored under "/audit/" followed by the log index as 16 hex digits. Every applied command
// has a record, whether it was accepted or rejected. A retry that is served from the stored response does not create
// one.
type AuditRecord struct {
	Time      time.Time         `json:"time"` // from the proposer's clock
	Principal string            `json:"principal,omitempty"`
	Kind      string            `json:"kind"`
	Version   uint16            `json:"version"`
	RequestID string            `json:"request_id,omitempty"`
	Outcome   string            `json:"outcome"`          // "ok", "ignored", or the name of an errs kind
	Reason    string            `json:"reason,omitempty"` // why the command was rejected
	Detail    map[string]string `json:"detail,omitempty"` // from Tx.Audit
}

// AuditKey returns the key of the audit record for the command at a log index.
func AuditKey(index uint64) string { return fmt.Sprintf("%s%016x", auditPrefix, index) }

// ParseAudit decodes a value stored under "/audit/".
func ParseAudit(data []byte) (AuditRecord, error) {
	var r AuditRecord
	err := json.Unmarshal(data, &r)
	return r, err
}

// SinceLastAudit returns the time from the last audited command to this one, or 0 if there is none. It reads the keys of
// all records.
func (tx *Tx) SinceLastAudit() (time.Duration, error) {
	var last []byte
	tx.Range(auditPrefix, func(_ string, v Value) bool {
		last = v.Data
		return true
	})
	if last == nil {
		return 0, nil
	}
	record, err := ParseAudit(last)
	return max(tx.time.Sub(record.Time), 0), err
}

const (
	outcomeOK      = "ok"
	outcomeIgnored = "ignored"
)

// audit writes the audit record for a command and increments the record count.
func (r *retentionState) audit(tx *Tx, c *Command, outcome, reason string) {
	data, err := json.Marshal(AuditRecord{
		Time: c.Time, Principal: c.Principal, Kind: c.Kind, Version: c.Version, RequestID: c.RequestID,
		Outcome: outcome, Reason: reason, Detail: tx.detail,
	})
	if err != nil {
		panic(fmt.Sprintf("barn: cannot encode audit record: %v", err)) // unreachable: the record has only strings and a time before the year 2263
	}
	tx.put(AuditKey(tx.index), data)
	r.audits++
}

// trimAudit removes the oldest records that exceed the limit, without emitting watch events. Records of the command
// kinds passed to Registry.GuardAuditRecords are retained for longer; see holdAuditRecord.
func (r *retentionState) trimAudit(tx *Tx, guarded []string) {
	limit := r.auditLimit(tx)
	for r.audits > limit {
		k, ok := firstKey(tx, max(auditPrefix, r.auditTrimmedTo), auditPrefix)
		if !ok {
			return
		}
		if !holdAuditRecord(tx, k, guarded, max(limit/heldLimitDivisor, 1)) {
			removeAuditRecord(tx, k)
		}
		r.auditTrimmedTo = k + "\x00"
		r.audits--
	}
}

// LastAudited returns the time of the newest audit record, or zero. It reads all records.
func (v View) LastAudited() (time.Time, error) {
	newest := []byte("{}")
	v.Range(auditPrefix, func(_ string, value Value) bool {
		newest = value.Data
		return true
	})
	record, err := ParseAudit(newest)
	return record.Time, err
}

func removeAuditRecord(tx *Tx, key string) {
	tx.remove(key)
	if newest, _ := tx.kv.Get(auditRemovedKey); string(newest.Data) < key && tx.Has(feature.ReadAudit) {
		tx.put(auditRemovedKey, []byte(key))
	}
}

// AuditRemovedTo returns the index of the newest audit record that retention has removed, or 0.
func (v View) AuditRemovedTo() (uint64, error) {
	newest, ok := v.s.kv.Get(auditRemovedKey)
	if !ok {
		return 0, nil
	}
	return strconv.ParseUint(strings.TrimPrefix(string(newest.Data), auditPrefix), 16, 64)
}

// KeepAudit replaces the audit log of a backup with the current one, which the record of the restore then continues. Only
// the edit function of Barn.Restore may call it.
func (tx *Tx) KeepAudit(current View) {
	for _, prefix := range []string{auditPrefix, auditStatePrefix} {
		tx.kv.Copy().AscendRange(prefix, prefixEnd(prefix), func(key string, _ Value) bool {
			tx.kv.Delete(key)
			return true
		})
		current.s.kv.AscendRange(prefix, prefixEnd(prefix), func(key string, v Value) bool {
			tx.kv.Set(key, v)
			return true
		})
	}
	tx.index = max(tx.index, current.Index())
}
