package push

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Digests are short because every checkpoint stores all of them. Rows are mistaken for a retry only if both digests
// collide.
const (
	keyDigestSize = 8
	entrySize     = keyDigestSize + 4
)

// entry is the digest of an idempotency key, followed by the digest of the request's rows.
type entry [entrySize]byte

func newEntry(key string, lines []byte) *entry {
	keySum, linesSum := sha256.Sum256([]byte(key)), sha256.Sum256(lines)
	return (*entry)(append(keySum[:keyDigestSize], linesSum[:entrySize-keyDigestSize]...))
}

func (e entry) key() [keyDigestSize]byte { return [keyDigestSize]byte(e[:]) }

// history is the source's position: the number of accepted requests, and the latest idempotency keys.
type history struct {
	requests uint64
	limit    int
	entries  []byte // oldest first
	byKey    map[[keyDigestSize]byte]entry
}

// parseHistory parses a position, which may be empty, and keeps at most limit keys.
func parseHistory(position string, limit int) (h *history, err error) {
	h = &history{limit: limit, byKey: map[[keyDigestSize]byte]entry{}}
	if position == "" {
		return h, nil
	}
	count, keys, _ := strings.Cut(position, " ")
	if h.requests, err = strconv.ParseUint(count, 10, 64); err != nil {
		return nil, fmt.Errorf("invalid position: %w", err)
	}
	entries, err := base64.StdEncoding.DecodeString(keys)
	if err != nil || len(entries)%entrySize != 0 {
		return nil, fmt.Errorf("position %s has invalid idempotency keys", count)
	}
	for e := range slices.Chunk(entries, entrySize) {
		h.remember(entry(e))
	}
	return h, nil
}

func (h *history) position() string {
	return fmt.Sprint(h.requests, " ", base64.StdEncoding.EncodeToString(h.entries))
}

func (h *history) remember(e entry) {
	h.entries, h.byKey[e.key()] = append(h.entries, e[:]...), e
	if len(h.byKey) > h.limit {
		delete(h.byKey, entry(h.entries).key())
		h.entries = h.entries[entrySize:]
	}
}
