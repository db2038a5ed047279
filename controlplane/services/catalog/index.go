package catalog

import (
	"cmp"
	"hash/maphash"
	"iter"
	"slices"
	"strings"
	"unicode"

	v1 "github.com/runink/runink/api/runink/v1"
)

// index finds datasets by parts of their words. It is for one goroutine at a time.
//
// A search scans the distinct words, which are few, and then visits only the datasets that have a matching word. A
// dataset that changes gets a new number, and its old number stays in the postings until the index is built again.
type index struct {
	docs    []doc
	numbers map[string]uint32 // of the live docs, by key
	words   []string
	posts   [][]posting // by word
	wordAt  map[string]int
	seed    maphash.Seed
}

// doc is what a search needs of a dataset.
type doc struct {
	key, herd, name, owner string
	tags, terms            []string // also those of columns
	pii, dead              bool
	sum                    uint64 // of all that is indexed
}

// posting is a doc's number, and in its lowest bits the weight of the best place in which it has the word.
type posting uint32

const weightBits = 4

// Weights of the places of a word.
const (
	inText   = 1
	inColumn = 3
	inLabel  = 5
	inName   = 8
)

func newIndex() *index {
	return &index{numbers: map[string]uint32{}, wordAt: map[string]int{}, seed: maphash.MakeSeed()}
}

// wordsOf splits a text into its runs of letters and digits, in lower case.
func wordsOf(text string) iter.Seq[string] {
	return strings.FieldsFuncSeq(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsNumber(r) && !unicode.IsMark(r) })
}

// texts yields all that is searched of an entry, with its weight.
func (e *entry) texts(yield func(string, posting)) {
	yield(e.URI, inName)
	yield(e.Herd, inText)
	yield(e.About.Owner, inText)
	yield(e.About.Description, inText)
	tags, terms := e.labels()
	yield(strings.Join(tags, ","), inLabel)
	yield(strings.Join(terms, ","), inLabel)
	for _, f := range e.Current.Fields {
		yield(f.Name, inColumn)
		yield(cmp.Or(e.About.Columns[f.Name].Description, f.Doc), inText)
		yield(f.PII, inText)
	}
}

// labels returns the tags and terms of a dataset and its columns.
func (e *entry) labels() (tags, terms []string) {
	tags, terms = slices.Clone(e.About.Tags), slices.Clone(e.About.Terms)
	for _, f := range e.Current.Fields {
		m := e.About.Columns[f.Name]
		tags, terms = append(tags, m.Tags...), append(terms, m.Terms...)
	}
	return edited(tags, nil, nil), edited(terms, nil, nil)
}

// put adds an entry. Most runs change only the entry's time, and then the index stays as it is.
func (x *index) put(key string, e *entry) {
	var h maphash.Hash
	h.SetSeed(x.seed)
	e.texts(func(text string, _ posting) { h.WriteString(text); h.WriteByte(0) })
	if n, ok := x.numbers[key]; ok && x.docs[n].sum == h.Sum64() {
		return
	}
	x.delete(key)
	n := uint32(len(x.docs))
	d := doc{key: key, herd: e.Herd, name: e.name(), owner: e.About.Owner, pii: e.hasPII(), sum: h.Sum64()}
	d.tags, d.terms = e.labels()
	x.docs, x.numbers[key] = append(x.docs, d), n
	e.texts(func(text string, weight posting) {
		for word := range wordsOf(text) {
			x.post(word, posting(n)<<weightBits|weight)
		}
	})
}

func (x *index) post(word string, p posting) {
	at, ok := x.wordAt[word]
	if !ok {
		word, at = strings.Clone(word), len(x.words)
		x.wordAt[word], x.words, x.posts = at, append(x.words, word), append(x.posts, nil)
	}
	list := x.posts[at]
	if last := len(list) - 1; last >= 0 && list[last]>>weightBits == p>>weightBits {
		list[last] = max(list[last], p)
		return
	}
	x.posts[at] = append(list, p)
}

func (x *index) delete(key string) {
	if n, ok := x.numbers[key]; ok {
		x.docs[n] = doc{dead: true}
		delete(x.numbers, key)
	}
}

// worn reports whether most of the index is about datasets that have changed since.
func (x *index) worn() bool { return len(x.docs) > 2*len(x.numbers)+1024 }

// scores returns for each doc how well it matches all words of a query: 0 if it lacks one of them.
func (x *index) scores(query []string) []int32 {
	total, best := make([]int32, len(x.docs)), make([]posting, len(x.docs))
	for i := range total {
		total[i] = 1
	}
	for _, part := range query {
		clear(best)
		for at, word := range x.words {
			if !strings.Contains(word, part) {
				continue
			}
			factor := posting(1)
			if word == part {
				factor = 2
			}
			for _, p := range x.posts[at] {
				best[p>>weightBits] = max(best[p>>weightBits], p&(1<<weightBits-1)*factor)
			}
		}
		for i, b := range best {
			if b == 0 {
				total[i] = 0
			} else if total[i] > 0 {
				total[i] += int32(b)
			}
		}
	}
	return total
}

func (d *doc) passes(req *v1.SearchCatalogRequest) bool {
	has := func(list []string, wanted string) bool {
		return wanted == "" || slices.ContainsFunc(list, func(s string) bool { return strings.EqualFold(s, wanted) })
	}
	return !d.dead && (req.Herd == "" || d.herd == req.Herd) && (d.pii || !req.Pii) && (req.Owner == "" || strings.EqualFold(d.owner, req.Owner)) &&
		has(d.tags, req.Tag) && has(d.terms, req.Term)
}

// search returns the keys of the first n matches, best first and then by name, and the number of all matches.
func (x *index) search(req *v1.SearchCatalogRequest, query []string, visible func(herd string) bool, n int) (keys []string, total int) {
	scores := x.scores(query)
	order := func(a, b int) int {
		if scores[a] != scores[b] {
			return cmp.Compare(scores[b], scores[a])
		}
		return strings.Compare(x.docs[a].name, x.docs[b].name)
	}
	var top []int
	cut := false // top was cut to the best n, and has the worst of them at n-1
	for i := range x.docs {
		if d := &x.docs[i]; scores[i] == 0 || !d.passes(req) || !visible(d.herd) {
			continue
		}
		if total++; cut && order(i, top[n-1]) > 0 {
			continue
		}
		if top = append(top, i); len(top) == 2*n {
			slices.SortFunc(top, order)
			top, cut = top[:n], true
		}
	}
	slices.SortFunc(top, order)
	for _, i := range top[:min(n, len(top))] {
		keys = append(keys, x.docs[i].key)
	}
	return keys, total
}
