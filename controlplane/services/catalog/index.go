package catalog

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"iter"
	"slices"
	"strings"
	"unicode"
	"unique"

	v1 "github.com/runink/runink/api/runink/v1"
)

// index finds datasets by parts of their words. It is for one goroutine at a time.
//
// A search scans the distinct words, which are few, and then visits only the datasets that have a matching word. A
// dataset that changes gets a new number, and its old number stays in the postings until the index is built again.
type index struct {
	docs    []doc
	numbers map[string]uint32 // of the live docs, by key
	text    []byte            // the distinct words, each followed by a space
	ends    []int             // of the words in text
	posts   [][]posting       // by word
	wordAt  map[string]int
	seed    maphash.Seed
	// weights has the weight of the best of some places: four bits for a part of a word, then four for the whole word.
	weights [1 << (2 * placeBits)]uint16
}

// doc is what a search needs of a dataset.
type doc struct {
	key, name, owner string
	herd             unique.Handle[string]
	tags, terms      []string // also those of columns
	pii, dead        bool
	sum              uint64 // of all that is indexed
}

// posting is a doc's number. Its lowest bits are the places in which the doc has the word.
type posting uint32

// The places of a word.
const (
	inText posting = 1 << iota
	inColumn
	inLabel
	inName

	placeBits = iota
)

func newIndex() *index {
	x := &index{numbers: map[string]uint32{}, wordAt: map[string]int{}, seed: maphash.MakeSeed()}
	for places := range x.weights {
		for bit, weight := range []uint16{1, 3, 5, 8, 2, 6, 10, 16} { // a whole word counts twice
			x.weights[places] = max(x.weights[places], weight*uint16(places>>bit&1))
		}
	}
	return x
}

// wordsOf splits a text into its runs of letters and digits, in lower case.
func wordsOf(text string) iter.Seq[string] {
	return strings.FieldsFuncSeq(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsNumber(r) && !unicode.IsMark(r) })
}

// texts yields all that is searched of an entry, with its place.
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
	if n, ok := x.numbers[key]; ok && x.docs[n].sum == h.Sum64() && x.docs[n].pii == e.hasPII() {
		return
	}
	x.delete(key)
	n := uint32(len(x.docs))
	d := doc{key: key, herd: unique.Make(e.Herd), name: e.name(), owner: e.About.Owner, pii: e.hasPII(), sum: h.Sum64()}
	d.tags, d.terms = e.labels()
	x.docs, x.numbers[key] = append(x.docs, d), n
	e.texts(func(text string, place posting) {
		for word := range wordsOf(text) {
			x.post(word, posting(n)<<placeBits|place)
		}
	})
}

func (x *index) post(word string, p posting) {
	at, ok := x.wordAt[word]
	if !ok {
		at, x.text = len(x.ends), append(append(x.text, word...), ' ')
		x.wordAt[strings.Clone(word)], x.ends, x.posts = at, append(x.ends, len(x.text)-1), append(x.posts, nil)
	}
	list := x.posts[at]
	if last := len(list) - 1; last >= 0 && list[last]>>placeBits == p>>placeBits {
		list[last] |= p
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

// containing yields the numbers of the words that contain a part, and whether the part is the whole word.
func (x *index) containing(part string) iter.Seq2[int, bool] {
	return func(yield func(int, bool) bool) {
		wanted := []byte(part)
		for word, from := 0, 0; ; word++ {
			i := bytes.Index(x.text[from:], wanted)
			if i < 0 {
				return
			}
			for x.ends[word] <= from+i {
				word++
			}
			whole := (from+i == 0 || x.text[from+i-1] == ' ') && x.ends[word] == from+i+len(part)
			if from = x.ends[word]; !yield(word, whole) {
				return
			}
		}
	}
}

// scores returns for each doc how well it matches all words of a query: 0 if it lacks one of them.
func (x *index) scores(query []string) []uint16 {
	total, best := slices.Repeat([]uint16{1}, len(x.docs)), make([]uint8, len(x.docs))
	for _, part := range query {
		// A place sets one bit, so that the inner loop has no branch.
		clear(best)
		for word, whole := range x.containing(part) {
			shift := 0
			if whole {
				shift = placeBits
			}
			for _, p := range x.posts[word] {
				best[p>>placeBits] |= uint8(p&(1<<placeBits-1)) << shift
			}
		}
		for i, b := range best {
			total[i] = (total[i] + x.weights[b]) * uint16(min(1, total[i], uint16(b)))
		}
	}
	return total
}

func (d *doc) passes(req *v1.SearchCatalogRequest) bool {
	has := func(list []string, wanted string) bool {
		return wanted == "" || slices.ContainsFunc(list, func(s string) bool { return strings.EqualFold(s, wanted) })
	}
	return !d.dead && (d.pii || !req.Pii) && (req.Owner == "" || strings.EqualFold(d.owner, req.Owner)) &&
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
	cut := false                   // top was cut to the best n, and has the worst of them at n-1
	var herd unique.Handle[string] // of the doc before
	shown := false
	for i := range x.docs {
		d := &x.docs[i]
		if scores[i] == 0 || !d.passes(req) {
			continue
		}
		if d.herd != herd {
			herd, shown = d.herd, cmp.Or(req.Herd, d.herd.Value()) == d.herd.Value() && visible(d.herd.Value())
		}
		if !shown {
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
