package barn

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A record that is held stays where it is in the audit log, and is listed in its series.
const (
	heldPrefix      = internalPrefix + "audit/held/"  // by series and record
	heldCountPrefix = internalPrefix + "audit/count/" // by series
	heldToKey       = internalPrefix + "audit/to"     // the newest record that is held; all before it are held too

	// heldShare is the part of the audit log's limit that each series has besides.
	heldShare = 16
)

// series names the records that may push each other out: those of one kind, about one herd, by one sort of principal.
// A person's records about no herd, such as logins, are a series of their own. Keys are not, because a herd can make any
// number of them.
func (r *AuditRecord) series() string {
	who, _, _ := strings.Cut(r.Principal, ":")
	if who == "user" && r.Detail["herd"] == "" {
		who = r.Principal
	}
	return fmt.Sprintf("%q %.80q %.320q/", r.Kind, r.Detail["herd"], who)
}

// hold keeps a record that has left the newest ones, if its kind is guarded, and removes the oldest of its series beyond
// limit. It holds nothing before state version 3.
func hold(tx *Tx, key string, guarded []string, limit int) bool {
	v, _ := tx.kv.Get(key)
	record, err := ParseAudit(v.Data)
	if err != nil || !slices.ContainsFunc(guarded, func(prefix string) bool { return strings.HasPrefix(record.Kind, prefix) }) || tx.StateVersion() < 3 {
		return false
	}
	series, n := record.series(), 0
	if count, ok := tx.kv.Get(heldCountPrefix + series); ok {
		if n, err = strconv.Atoi(string(count.Data)); err != nil {
			panic(fmt.Sprintf("barn: the number of held audit records does not parse: %v", err)) // hold wrote it
		}
	}
	listed := heldPrefix + series
	tx.put(listed+key, []byte{1})
	tx.put(heldToKey, []byte(key))
	for n++; n > limit; n-- {
		oldest, _ := first(tx, listed, listed)
		tx.remove(oldest)
		tx.remove(oldest[len(listed):])
	}
	tx.put(heldCountPrefix+series, strconv.AppendInt(nil, int64(n), 10))
	return true
}
