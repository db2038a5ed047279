package barn

import (
	"fmt"
	"time"

	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/mapsx"
)

// Meta holds the information about a command that a handler may use in addition to the payload.
type Meta struct {
	Index     uint64    // log index; unique, increasing and the same on every replica
	Principal string    // the authenticated caller
	Time      time.Time // from the proposer's clock, in UTC; not monotonic across proposers
}

// A Handler applies one kind of command to the map. It runs on every replica.
//
// A handler must be deterministic: the same map, Meta and payload must produce the same writes, result and error. It
// must not depend on clocks, randomness, map iteration order, goroutines or I/O. Handlers run one at a time and
// block all other commands, so they must return quickly.
//
// Returning an error rejects the command. All of its writes are rolled back, and the error's kind, field and hint
// are returned to the proposer. A panic has the same effect, with kind Internal. The handler must not retain or
// modify the payload. The result may alias any memory.
type Handler func(tx *Tx, m Meta, payload []byte) (result []byte, err error)

// Registry maps command kinds to handlers. The zero value is ready to use. Populate it before calling Open, and do
// not modify it afterwards.
type Registry struct {
	handlers          map[handlerKey]registration
	guardedKinds      []string
	unwatchedPrefixes []string
	isolatedPrefixes  []string
}

// IsolateEvents gives a key prefix its own buffer of the last 4,096 events, so that its events do not evict the
// events of other keys. The prefix's events are delivered only to a Watch of exactly that prefix.
func (r *Registry) IsolateEvents(prefix string) {
	r.isolatedPrefixes = append(r.isolatedPrefixes, prefix)
}

// DisableEvents disables watch events for a key prefix. Use it for records that change constantly, because the event
// buffer would otherwise keep thousands of their versions in memory.
func (r *Registry) DisableEvents(prefix string) {
	r.unwatchedPrefixes = append(r.unwatchedPrefixes, prefix)
}

// GuardAuditRecords protects audit records from being evicted by unrelated records; see holdAuditRecord. It applies
// to the records of every command kind that starts with one of the given prefixes. All replicas must use the same
// list, so changing the list requires a new state version.
func (r *Registry) GuardAuditRecords(prefixes ...string) {
	r.guardedKinds = append(r.guardedKinds, prefixes...)
}

type handlerKey struct {
	kind    string
	version uint16
}

type registration struct {
	run       Handler
	unaudited bool
	since     uint16 // minimum state version
}

// A HandleOption changes how Barn treats a kind of command.
type HandleOption func(*registration)

// Unaudited excludes a command kind from the audit log. Use it for frequent machine-generated reports, such as
// coalesced status updates, where the stored state is a sufficient record. Never use it for a decision made by a
// user, a token or a policy.
func Unaudited() HandleOption { return func(r *registration) { r.unaudited = true } }

// Since sets the state version that introduces a command. The default is version 1. Propose rejects the command
// until the cluster has reached that version.
func Since(version uint16) HandleOption { return func(r *registration) { r.since = version } }

// Handle registers the handler for a command kind and version (see Command). It panics on a duplicate registration
// or an invalid kind, because both are programming errors.
func (r *Registry) Handle(kind string, version uint16, h Handler, opts ...HandleOption) {
	k := handlerKey{kind, version}
	if _, dup := r.lookup(kind, version); dup || kind == "" || len(kind) > maxKindBytes || h == nil {
		panic(fmt.Sprintf("barn: invalid or duplicate handler for command %q version %d", kind, version))
	}
	mapsx.Init(&r.handlers)
	reg := registration{run: h}
	for _, o := range opts {
		o(&reg)
	}
	r.handlers[k] = reg
}

func (r *Registry) lookup(kind string, version uint16) (registration, bool) {
	if version == 1 {
		switch kind {
		case cmdVersion:
			return registration{run: applyRaise}, true
		case cmdHash:
			return registration{run: applyHash, unaudited: true}, true
		case cmdRebuild:
			return registration{run: JSONAction(applyRebuild)}, true
		case cmdPad:
			return registration{run: applyPad, unaudited: true, since: feature.Erasure.Version()}, true
		case cmdSkipIndexes:
			return registration{run: applySkipIndexes, unaudited: true}, true
		case cmdRestoreBegin:
			return registration{run: applyRestoreBegin, unaudited: true}, true
		case cmdRestoreChunk:
			return registration{run: applyRestoreChunk, unaudited: true}, true
		case cmdRestoreCommit:
			return registration{run: applyRestoreCommit, unaudited: true}, true
		}
	}
	reg, ok := r.handlers[handlerKey{kind, version}]
	return reg, ok
}
