// Package llmhost defines what a step that asks a language model needs from the place where it runs: the provider's
// settings, the cache of answers and the ledger of its budget. On a cluster the leader keeps all three, and a slice
// reaches it through its node. The package does no I/O.
package llmhost

import (
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// A slice asks its node for connections to these addresses (package egress). No resolver knows them (RFC 6761).
const (
	// Address takes one Request as JSON, and answers with one Response.
	Address        = "llm.invalid:0"
	providerSuffix = "." + Address
)

// ProviderAddress is the address by which a slice reaches a provider of its herd, given its Target.
func ProviderAddress(target string) string { return target + providerSuffix }

// ProviderOf is the inverse of ProviderAddress.
func ProviderOf(address string) (target string, ok bool) {
	return strings.CutSuffix(address, providerSuffix)
}

// MaxMessage bounds a Request and a Response as JSON, in bytes.
const MaxMessage = 3 << 20

// MaxValue bounds the value of an Entry, in bytes.
const MaxValue = 512 << 10

// Request is a call of a slice. One field is set, and every call may be repeated.
type Request struct {
	Provider string  `json:"provider,omitempty"`
	Lookup   []Entry `json:"lookup,omitempty"` // without values; an entry that is found gains the subjects
	Store    []Entry `json:"store,omitempty"`
	Claim    *Claim  `json:"claim,omitempty"`
}

// Response answers a Request.
type Response struct {
	Provider *Provider `json:"provider,omitempty"`
	// Found has the value of each entry of a lookup, or null. If they do not all fit, it has those of the first entries.
	Found   []json.RawMessage `json:"found,omitempty"`
	Grant   *Grant            `json:"grant,omitempty"`
	Failure *Failure          `json:"failure,omitempty"`
}

// Failure is an error of package errs.
type Failure struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// Entry is a cached answer.
type Entry struct {
	Key      string          `json:"key"` // a SHA-256 in hexadecimal
	Value    json.RawMessage `json:"value,omitempty"`
	Subjects Subjects        `json:"subjects,omitempty"`
}

// Retention is how long an answer stays in a cache.
const Retention = 30 * 24 * time.Hour

// Subjects are the digests of the subjects whose rows had an answer, sorted.
type Subjects []string

// An answer that more than maxSubjects share, such as that to "Thanks!", belongs to everybody.
const (
	maxSubjects = 64
	everybody   = "*"
)

// Has reports whether forgetting a subject must remove the answer.
func (s Subjects) Has(subject string) bool {
	return slices.Contains(s, subject) || slices.Contains(s, everybody)
}

// With returns the union of two lists, and whether it differs from s.
func (s Subjects) With(more Subjects) (Subjects, bool) {
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(s, more))))
	if len(all) > maxSubjects || slices.Contains(all, everybody) {
		all = Subjects{everybody}
	}
	return all, !slices.Equal(s, all)
}

// Keyed returns the list with each subject replaced by its digest.
func (s Subjects) Keyed(digest func(string) string) (out Subjects) {
	for _, subject := range s {
		if subject != everybody {
			subject = digest(subject)
		}
		out = append(out, subject)
	}
	return out
}
