package barn

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// Barn deduplicates requests by storing the response for each (principal, request ID) pair.
//
// The responses are ordinary keys in the map, so tables, snapshots and rollback need no special handling for them.
// Barn retains the last maxStoredResponses responses, up to a total of maxStoredResponseBytes. Eviction depends only
// on the log, so every replica evicts the same responses at the same entry.
const (
	requestPrefix = internalPrefix + "req/"
	orderPrefix   = internalPrefix + "reqorder/"

	maxStoredResponses     = 64 << 10
	maxStoredResponseBytes = 32 << 20
)

// storedResponse is the outcome of a command, stored so that a retry can return it.
type storedResponse struct {
	Index   uint64   `json:"index"`
	Kind    string   `json:"kind"`
	Request []byte   `json:"request,omitempty"` // Command.Request
	Data    []byte   `json:"data,omitempty"`
	Failure *failure `json:"failure,omitempty"`
}

// retentionLimits limits the stored responses and audit records. All replicas of a group must use the same limits.
type retentionLimits struct{ requests, requestBytes, audits int }

func defaultLimits() retentionLimits {
	return retentionLimits{maxStoredResponses, maxStoredResponseBytes, DefaultAuditLimit}
}

// retentionState holds the counters that are used to enforce retentionLimits. It is derived from the map and is
// never persisted.
type retentionState struct {
	limits                 retentionLimits
	requests, requestBytes int
	audits                 int // excludes held records

	// The positions up to which order keys and audit keys have been trimmed. Both kinds of key are sorted by log
	// index, so the search for the next key to remove starts at these positions. If the search started at the
	// beginning, it would have to skip the tombstones of all removed keys (see keymap).
	orderTrimmedTo, auditTrimmedTo string
}

// requestKey returns the key of a stored response. It includes the length of the principal, so that different pairs
// never map to the same key.
func requestKey(principal, id string) string {
	return fmt.Sprintf("%s%d/%s/%s", requestPrefix, len(principal), principal, id)
}

func orderKey(index uint64) string {
	return orderPrefix + string(binary.BigEndian.AppendUint64(nil, index))
}

// matches reports whether the response belongs to the request with the given digest. An empty digest on either side
// matches.
func (a *storedResponse) matches(request []byte) bool {
	return len(a.Request) == 0 || len(request) == 0 || bytes.Equal(a.Request, request)
}

type requestCtx struct{}

// WithRequest returns a context that makes Propose use digest as Command.Request for every command that has a
// request ID. The code that receives a request calls WithRequest once, so that the code that proposes commands
// cannot forget to set the digest. olderDigests lists digests of the same request that were computed with other
// keys. An earlier attempt of the request may have used one of those digests.
func WithRequest(ctx context.Context, digest []byte, olderDigests ...[]byte) context.Context {
	return context.WithValue(ctx, requestCtx{}, append([][]byte{digest}, olderDigests...))
}

// requestDigest returns the request digest in ctx. If ctx has several digests and the request has a stored response,
// it prefers the digest recorded in that response.
func requestDigest(ctx context.Context, kv *keymap, principal, id string) []byte {
	digests, _ := ctx.Value(requestCtx{}).([][]byte)
	if len(digests) == 0 {
		return nil
	}
	if len(digests) > 1 {
		if a, ok := loadResponse(kv, principal, id); ok {
			for _, d := range digests {
				if bytes.Equal(a.Request, d) {
					return d
				}
			}
		}
	}
	return digests[0]
}

// loadResponse returns the stored response to a request, if there is one.
func loadResponse(kv *keymap, principal, id string) (a storedResponse, ok bool) {
	v, ok := kv.Get(requestKey(principal, id))
	if !ok {
		return a, false
	}
	if err := json.Unmarshal(v.Data, &a); err != nil {
		panic(fmt.Sprintf("barn: cannot parse stored response: %v", err)) // only storeResponse writes these keys
	}
	return a, true
}

// replayResponse returns the stored response if c is a retry. If the caller has reused the request ID for a
// different command kind or a different request, it returns a response with a Conflict error. Payloads are not
// compared, because the proposer may choose new IDs and timestamps for a retry.
func replayResponse(tx *Tx, c *Command) (*storedResponse, bool) {
	if c.RequestID == "" {
		return nil, false
	}
	a, ok := loadResponse(tx.kv, c.Principal, c.RequestID)
	if !ok {
		return nil, false
	}
	const hint = "use a new request ID for each request"
	var err error
	switch {
	case a.Kind != c.Kind:
		err = errs.E(errs.Conflict, "propose", "the request ID was already used for %s, but this request is %s", a.Kind, c.Kind).WithField("request_id").WithHint(hint)
	case !a.matches(c.Request):
		err = errs.E(errs.Conflict, "propose", "the request ID was already used for a different %s request", a.Kind).WithField("request_id").WithHint(hint)
	default:
		return &a, true
	}
	return &storedResponse{Index: a.Index, Kind: c.Kind, Failure: newFailure(err)}, true
}

// StoredResult returns the stored result of a request. ok reports whether a command of the given kind has succeeded
// with this principal and request ID. sameRequest is false if ctx carries the digest of a different request (see
// WithRequest).
//
// Code that validates a request against the current state should call this method first, so that a retry gets the
// original result even if the state has changed since.
func (v View) StoredResult(ctx context.Context, kind, principal, requestID string) (data []byte, sameRequest, ok bool) {
	if requestID == "" {
		return nil, false, false
	}
	a, ok := loadResponse(v.s.kv, principal, requestID)
	if !ok {
		return nil, false, false
	}
	return a.Data, a.matches(requestDigest(ctx, v.s.kv, principal, requestID)), a.Kind == kind && a.Failure == nil
}

// storeResponse stores the response to c, and evicts the oldest responses that exceed the limits.
func (r *retentionState) storeResponse(tx *Tx, c *Command, a *storedResponse) {
	if c.RequestID == "" {
		return
	}
	data, err := json.Marshal(a)
	if err != nil {
		panic(fmt.Sprintf("barn: cannot encode response: %v", err)) // unreachable: the response has no field that can fail to encode
	}
	key := requestKey(c.Principal, c.RequestID)
	tx.put(key, data)
	tx.put(orderKey(tx.index), []byte(key))
	r.requests++
	r.requestBytes += len(data)
	for r.requests > r.limits.requests || r.requestBytes > r.limits.requestBytes && r.requests > 1 {
		order, ok := firstKey(tx, max(orderPrefix, r.orderTrimmedTo), orderPrefix)
		if !ok {
			return
		}
		v, _ := tx.kv.Get(order)
		old, _ := tx.kv.Get(string(v.Data))
		tx.remove(string(v.Data))
		tx.remove(order)
		r.orderTrimmedTo = order
		r.requests--
		r.requestBytes -= len(old.Data)
	}
}

// FindResponses returns the keys of the stored responses whose result or error matches, for EraseResponse.
func (v View) FindResponses(matches func(text string) bool) (keys []string, err error) {
	v.s.kv.AscendRange(requestPrefix, prefixEnd(requestPrefix), func(key string, stored Value) bool {
		var a storedResponse
		if err = json.Unmarshal(stored.Data, &a); err != nil {
			return false
		}
		if matches(string(a.Data)) || a.Failure != nil && matches(string(stored.Data)) {
			keys = append(keys, key)
		}
		return true
	})
	return keys, err
}

// EraseResponse removes the content of a stored response, if it still exists. A retry of its request then fails with
// Conflict. The record is padded to its old size, which retentionState has counted.
func (tx *Tx) EraseResponse(key string) {
	old, exists := tx.kv.Get(key)
	if exists && strings.HasPrefix(key, requestPrefix) {
		const erased = `{"kind":"an erased request"}`
		tx.put(key, append([]byte(erased), bytes.Repeat([]byte(" "), max(0, len(old.Data)-len(erased)))...))
	}
}

// firstKey returns the smallest key that is greater than or equal to start. ok reports whether that key has the
// given prefix.
func firstKey(tx *Tx, start, prefix string) (key string, ok bool) {
	tx.kv.Ascend(start, func(k string, _ Value) bool {
		key, ok = k, strings.HasPrefix(k, prefix)
		return false
	})
	return key, ok
}

// computeRetention rebuilds the retention counters from a newly loaded map.
func computeRetention(s *state, l retentionLimits) retentionState {
	r := retentionState{limits: l}
	s.kv.Ascend(requestPrefix, func(k string, v Value) bool {
		if k >= prefixEnd(requestPrefix) {
			return false
		}
		r.requests++
		r.requestBytes += len(v.Data)
		return true
	})
	if held, ok := s.kv.Get(lastHeldKey); ok {
		r.auditTrimmedTo = string(held.Data) + "\x00"
	}
	s.kv.Ascend(max(auditPrefix, r.auditTrimmedTo), func(k string, _ Value) bool {
		if k >= prefixEnd(auditPrefix) {
			return false
		}
		r.audits++
		return true
	})
	return r
}
