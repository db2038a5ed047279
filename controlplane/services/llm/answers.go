package llm

import (
	"fmt"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/llmhost"
)

const (
	cachePrefix = "/llm/cache/"

	answers      barn.Table[answer] = cachePrefix + "answer/" // keyed by HERD/NAME
	answersByAge barn.Table[string] = cachePrefix + "age/"    // answer names, keyed by HERD/TIME/NAME
	cacheSizes   barn.Table[int64]  = cachePrefix + "size/"   // keyed by HERD
)

// answer is a cache entry. Its name and subjects are stored only as HMAC digests (see cacheKey).
type answer struct {
	Name     string           `json:"name"`
	Sealed   []byte           `json:"sealed,omitempty"`
	Subjects llmhost.Subjects `json:"subjects,omitempty"`
	Time     time.Time        `json:"time,omitzero"`
}

// size estimates the bytes that the answer occupies in the answers and answersByAge tables.
func (a *answer) size() int64 { return int64(256 + len(a.Sealed)*4/3 + 32*len(a.Subjects)) }

func (a *answer) ageKey(herd string) string {
	return fmt.Sprintf("%s/%016x/%s", herd, a.Time.Unix(), a.Name)
}

// storePayload is the payload of cmdStore. An answer without a value only adds subjects to an existing entry.
type storePayload struct {
	Herd    string   `json:"herd"`
	Limit   int64    `json:"limit"`
	Answers []answer `json:"answers"`
}

type dropPayload struct {
	Herd  string   `json:"herd"`
	Names []string `json:"names"`
}

// herdCache modifies one herd's cache within a transaction.
type herdCache struct {
	tx   *barn.Tx
	herd string
	size int64
}

func updateCache(tx *barn.Tx, herd string, change func(*herdCache) error) (err error) {
	c := &herdCache{tx: tx, herd: herd}
	if c.size, _, err = cacheSizes.Get(tx, herd); err != nil {
		return err
	}
	if err := change(c); err != nil {
		return err
	}
	if c.size == 0 {
		cacheSizes.Delete(tx, herd)
		return nil
	}
	return cacheSizes.Put(tx, herd, c.size)
}

// take removes an answer from the cache and returns it.
func (c *herdCache) take(name string) (answer, error) {
	a, ok, err := answers.Get(c.tx, c.herd+"/"+name)
	if ok && err == nil {
		answers.Delete(c.tx, c.herd+"/"+name)
		answersByAge.Delete(c.tx, a.ageKey(c.herd))
		c.size -= a.size()
	}
	return a, err
}

func (c *herdCache) merge(update answer, now time.Time) error {
	a, err := c.take(update.Name)
	if len(update.Sealed) > 0 {
		a.Name, a.Sealed, a.Time = update.Name, update.Sealed, now
	}
	if err != nil || len(a.Sealed) == 0 {
		return err
	}
	a.Subjects, _ = a.Subjects.With(update.Subjects)
	c.size += a.size()
	if err := answersByAge.Put(c.tx, a.ageKey(c.herd), a.Name); err != nil {
		return err
	}
	return answers.Put(c.tx, c.herd+"/"+a.Name, a)
}

// trim evicts the oldest answers until the cache size is within limit.
func (c *herdCache) trim(limit int64) error {
	for c.size > limit {
		oldest := ""
		if err := answersByAge.Each(c.tx, c.herd+"/", func(name string) bool { oldest = name; return false }); err != nil {
			return err
		}
		if a, err := c.take(oldest); err != nil || a.Name == "" {
			return err
		}
	}
	return nil
}

func storeAnswers(tx *barn.Tx, m barn.Meta, p storePayload) (any, error) {
	return nil, updateCache(tx, p.Herd, func(c *herdCache) error {
		for _, a := range p.Answers {
			if err := c.merge(a, m.Time); err != nil {
				return err
			}
		}
		return c.trim(p.Limit)
	})
}

func dropAnswers(tx *barn.Tx, _ barn.Meta, p dropPayload) (any, error) {
	return nil, updateCache(tx, p.Herd, func(c *herdCache) error {
		for _, name := range p.Names {
			if _, err := c.take(name); err != nil {
				return err
			}
		}
		return nil
	})
}

func dropCache(backup *barn.Tx) error {
	backup.DeleteAll(cachePrefix)
	return nil
}

func dropHerdCache(tx *barn.Tx, _ barn.Meta, herd string) error {
	if tx.Has(feature.HerdPurge) {
		answers.DeleteAll(tx, herd+"/")
		answersByAge.DeleteAll(tx, herd+"/")
		cacheSizes.Delete(tx, herd)
	}
	return nil
}
