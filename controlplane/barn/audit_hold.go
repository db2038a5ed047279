package barn

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/feature"
)

// A held record is an audit record that is retained beyond the normal limit. It keeps its key in the audit log. It
// is also listed in an index of its series, which is a group of similar records (see series).
const (
	heldPrefix      = internalPrefix + "audit/held/"  // index of held records, keyed by series and record key
	heldCountPrefix = internalPrefix + "audit/count/" // number of held records, keyed by series
	lastHeldKey     = internalPrefix + "audit/to"     // key of the newest held record; all remaining older records are held too

	// Each series has its own limit on held records, which is the audit log's limit divided by heldLimitDivisor.
	// Held records do not count towards the audit log's limit.
	heldLimitDivisor = 16
)

// series returns the name of the record's series. A held record can be evicted only by a record of its own series.
// Records are in the same series if they have the same command kind, herd and type of principal. A user's records
// that have no herd, such as logins, form a separate series for that user. API keys do not get a series each,
// because a herd can create any number of keys.
func (r *AuditRecord) series() string {
	principal, _, _ := strings.Cut(r.Principal, ":")
	if principal == "user" && r.Detail["herd"] == "" {
		principal = r.Principal
	}
	return fmt.Sprintf("%q %.80q %.320q/", r.Kind, r.Detail["herd"], principal)
}

// holdAuditRecord is called for a record that is about to be removed because the audit log is over its limit. If the
// record's command kind was passed to Registry.GuardAuditRecords, holdAuditRecord keeps the record and returns true.
// If the record's series then has more than limit records, its oldest records are removed. No record is held before
// state version 3.
func holdAuditRecord(tx *Tx, key string, guarded []string, limit int) bool {
	v, _ := tx.kv.Get(key)
	record, err := ParseAudit(v.Data)
	if err != nil || !slices.ContainsFunc(guarded, func(prefix string) bool { return strings.HasPrefix(record.Kind, prefix) }) || !tx.Has(feature.HerdAudit) {
		return false
	}
	series, n := record.series(), 0
	if count, ok := tx.kv.Get(heldCountPrefix + series); ok {
		if n, err = strconv.Atoi(string(count.Data)); err != nil {
			panic(fmt.Sprintf("barn: cannot parse the number of held audit records: %v", err)) // only this function writes the key
		}
	}
	indexPrefix := heldPrefix + series
	tx.put(indexPrefix+key, []byte{1})
	tx.put(lastHeldKey, []byte(key))
	for n++; n > limit; n-- {
		oldest, _ := firstKey(tx, indexPrefix, indexPrefix)
		tx.remove(oldest)
		tx.remove(oldest[len(indexPrefix):])
	}
	tx.put(heldCountPrefix+series, strconv.AppendInt(nil, int64(n), 10))
	return true
}
