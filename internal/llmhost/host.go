// Package llmhost defines what an LLM step needs from its host: the provider's settings, the answer cache and the
// budget ledger. On a cluster the leader stores all three, and a slice reaches the leader through its node. The
// package does no I/O.
package llmhost

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/slicesx"
)

// A slice requests connections to these addresses from its node (see package egress). They never resolve in DNS (RFC
// 6761).
const (
	// Address accepts one JSON Request and returns one Response.
	Address        = "llm.invalid:0"
	providerSuffix = "." + Address
)

// ProviderAddress returns the address through which a slice reaches one of its herd's providers, given the
// provider's Target.
func ProviderAddress(target string) string { return target + providerSuffix }

// ProviderOf is the inverse of ProviderAddress.
func ProviderOf(address string) (target string, ok bool) {
	return strings.CutSuffix(address, providerSuffix)
}

// MaxMessage is the maximum size of a JSON-encoded Request or Response, in bytes.
const MaxMessage = 3 << 20

// MaxValue is the maximum size of an Entry's value, in bytes.
const MaxValue = 512 << 10

// Request is a call from a slice. Exactly one field is set. Every call is idempotent.
type Request struct {
	Provider string  `json:"provider,omitempty"`
	Lookup   []Entry `json:"lookup,omitempty"` // entries without values; their subjects are added to the matching cache entries
	Store    []Entry `json:"store,omitempty"`
	Claim    *Claim  `json:"claim,omitempty"`
}

// Response is the reply to a Request.
type Response struct {
	Provider *Provider `json:"provider,omitempty"`
	// Found holds the value for each entry of a lookup, or null for a miss. The list is truncated if the values do
	// not all fit in one response.
	Found   []json.RawMessage `json:"found,omitempty"`
	Grant   *Grant            `json:"grant,omitempty"`
	Failure *Failure          `json:"failure,omitempty"`
}

// Failure is the wire form of an error from package errs.
type Failure struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// Entry is a cached answer.
type Entry struct {
	Key      string          `json:"key"` // hex SHA-256
	Value    json.RawMessage `json:"value,omitempty"`
	Subjects Subjects        `json:"subjects,omitempty"`
}

// Retention is how long an answer stays in a cache.
const Retention = 30 * 24 * time.Hour

// Subjects is a sorted list of digests. It identifies the data subjects (people) whose rows received a cached
// answer.
type Subjects []string

// An answer that is shared by more than maxSubjects subjects, such as the answer to "Thanks!", is treated as
// belonging to all subjects.
const (
	maxSubjects = 64
	allSubjects = "*"
)

// Has reports whether the answer must be removed when the given subject is forgotten.
func (s Subjects) Has(subject string) bool {
	return slices.Contains(s, subject) || slices.Contains(s, allSubjects)
}

// With returns the union of the two lists, and reports whether it differs from s.
func (s Subjects) With(added Subjects) (Subjects, bool) {
	all := slicesx.Distinct(s, added)
	if len(all) > maxSubjects || slices.Contains(all, allSubjects) {
		all = Subjects{allSubjects}
	}
	return all, !slices.Equal(s, all)
}

// Keyed returns the list with each subject replaced by its digest.
func (s Subjects) Keyed(digest func(string) string) (out Subjects) {
	for _, subject := range s {
		if subject != allSubjects {
			subject = digest(subject)
		}
		out = append(out, subject)
	}
	return out
}
