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
	"github.com/runink/runink/internal/plan"
)

// index is an inverted index that finds datasets by word substrings. It is not safe for concurrent use.
//
// A search scans the list of distinct words, which is short, and then visits only the datasets that contain a
// matching word. When a dataset changes, it gets a new document number. The old number stays in the posting lists
// until the index is rebuilt.
type index struct {
	docs        []doc
	numbers     map[string]uint32 // document numbers of the live docs, by key
	text        []byte            // the distinct words, each followed by a space
	wordEnds    []int             // end offset of each word in text
	postings    [][]posting       // posting lists, by word number
	wordNumbers map[string]int
	seed        maphash.Seed
	// weights gives the score of one query word in one document. The array index is a bit set of the locations in
	// which the word matched: the low four bits for substring matches, and the high four bits for whole-word
	// matches. The value is the weight of the best location in the set.
	weights [1 << (2 * locationBits)]uint16
}

// doc holds the fields of a dataset that a search needs.
type doc struct {
	key, name, owner string
	herd             unique.Handle[string]
	tags, terms      []string // including the tags and terms of the columns
	pii, dead        bool
	sum              uint64 // hash of all indexed text
}

// posting holds a document number in its high bits. The low locationBits bits are the locations in which the word
// occurs in that document.
type posting uint32

// Locations in which a word can occur.
const (
	inText posting = 1 << iota
	inColumn
	inLabel
	inName

	locationBits = iota
)

func newIndex() *index {
	x := &index{numbers: map[string]uint32{}, wordNumbers: map[string]int{}, seed: maphash.MakeSeed()}
	for locations := range x.weights {
		for bit, weight := range []uint16{1, 3, 5, 8, 2, 6, 10, 16} { // a whole-word match has twice the weight
			x.weights[locations] = max(x.weights[locations], weight*uint16(locations>>bit&1))
		}
	}
	return x
}

// wordsOf splits text into lower-case sequences of letters and digits.
func wordsOf(text string) iter.Seq[string] {
	return strings.FieldsFuncSeq(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsNumber(r) && !unicode.IsMark(r) })
}

// searchableTexts yields each searchable string of an entry together with its location.
func (e *entry) searchableTexts(yield func(string, posting)) {
	yield(e.URI, inName)
	yield(e.Herd, inText)
	yield(e.Metadata.Owner, inText)
	yield(e.Metadata.Description, inText)
	tags, terms := e.labels()
	yield(strings.Join(tags, ","), inLabel)
	yield(strings.Join(terms, ","), inLabel)
	for _, f := range e.Current.Fields {
		yield(f.Name, inColumn)
		yield(cmp.Or(e.Metadata.Columns[f.Name].Description, f.Doc), inText)
		yield(f.PII, inText)
	}
}

// labels returns the tags and terms of a dataset and its columns.
func (e *entry) labels() (tags, terms []string) {
	tags, terms = slices.Clone(e.Metadata.Tags), slices.Clone(e.Metadata.Terms)
	for _, f := range e.Current.Fields {
		m := e.Metadata.Columns[f.Name]
		tags, terms = append(tags, m.Tags...), append(terms, m.Terms...)
	}
	return editSet(tags, nil, nil), editSet(terms, nil, nil)
}

// put adds or updates an entry. Most runs change only the entry's timestamp, in which case the index is left
// unchanged.
func (x *index) put(key string, e *entry) {
	if plan.IsQueryResult(e.URI) { // The catalog has it only for its PII marks.
		return
	}
	var h maphash.Hash
	h.SetSeed(x.seed)
	e.searchableTexts(func(text string, _ posting) { h.WriteString(text); h.WriteByte(0) })
	if n, ok := x.numbers[key]; ok && x.docs[n].sum == h.Sum64() && x.docs[n].pii == e.hasPII() {
		return
	}
	x.delete(key)
	n := uint32(len(x.docs))
	d := doc{key: key, herd: unique.Make(e.Herd), name: e.name(), owner: e.Metadata.Owner, pii: e.hasPII(), sum: h.Sum64()}
	d.tags, d.terms = e.labels()
	x.docs, x.numbers[key] = append(x.docs, d), n
	e.searchableTexts(func(text string, location posting) {
		for word := range wordsOf(text) {
			x.addPosting(word, posting(n)<<locationBits|location)
		}
	})
}

func (x *index) addPosting(word string, p posting) {
	wordNumber, ok := x.wordNumbers[word]
	if !ok {
		wordNumber, x.text = len(x.wordEnds), append(append(x.text, word...), ' ')
		x.wordNumbers[strings.Clone(word)], x.wordEnds, x.postings = wordNumber, append(x.wordEnds, len(x.text)-1), append(x.postings, nil)
	}
	list := x.postings[wordNumber]
	if last := len(list) - 1; last >= 0 && list[last]>>locationBits == p>>locationBits {
		list[last] |= p
		return
	}
	x.postings[wordNumber] = append(list, p)
}

func (x *index) delete(key string) {
	if n, ok := x.numbers[key]; ok {
		x.docs[n] = doc{dead: true}
		delete(x.numbers, key)
	}
}

// needsRebuild reports whether most documents in the index are outdated.
func (x *index) needsRebuild() bool { return len(x.docs) > 2*len(x.numbers)+1024 }

// wordsContaining yields the number of each word that contains part, and whether part is the entire word.
func (x *index) wordsContaining(part string) iter.Seq2[int, bool] {
	return func(yield func(int, bool) bool) {
		wanted := []byte(part)
		for word, from := 0, 0; ; word++ {
			i := bytes.Index(x.text[from:], wanted)
			if i < 0 {
				return
			}
			for x.wordEnds[word] <= from+i {
				word++
			}
			whole := (from+i == 0 || x.text[from+i-1] == ' ') && x.wordEnds[word] == from+i+len(part)
			from = x.wordEnds[word]
			if !yield(word, whole) {
				return
			}
		}
	}
}

// scores returns a score for each document that measures how well it matches the query. The score is 0 if any query
// word is missing from the document.
func (x *index) scores(query []string) []uint16 {
	total, best := slices.Repeat([]uint16{1}, len(x.docs)), make([]uint8, len(x.docs))
	for _, part := range query {
		// Each location sets one bit, so the inner loop needs no branch.
		clear(best)
		for word, whole := range x.wordsContaining(part) {
			shift := 0
			if whole {
				shift = locationBits
			}
			for _, p := range x.postings[word] {
				best[p>>locationBits] |= uint8(p&(1<<locationBits-1)) << shift
			}
		}
		for i, b := range best {
			total[i] = (total[i] + x.weights[b]) * uint16(min(1, total[i], uint16(b)))
		}
	}
	return total
}

func (d *doc) matchesFilters(req *v1.SearchCatalogRequest) bool {
	has := func(list []string, wanted string) bool {
		return wanted == "" || slices.ContainsFunc(list, func(s string) bool { return strings.EqualFold(s, wanted) })
	}
	return !d.dead && (d.pii || !req.Pii) && (req.Owner == "" || strings.EqualFold(d.owner, req.Owner)) &&
		has(d.tags, req.Tag) && has(d.terms, req.Term)
}

// search returns the keys of the top n matches, ordered by score and then by name, and the total number of matches.
func (x *index) search(req *v1.SearchCatalogRequest, query []string, visible func(herd string) bool, n int) (keys []string, total int) {
	scores := x.scores(query)
	order := func(a, b int) int {
		if scores[a] != scores[b] {
			return cmp.Compare(scores[b], scores[a])
		}
		return strings.Compare(x.docs[a].name, x.docs[b].name)
	}
	var top []int
	truncated := false             // top has been truncated to the best n matches; top[n-1] is the worst of those
	var herd unique.Handle[string] // herd of the previous document
	herdVisible := false
	for i := range x.docs {
		d := &x.docs[i]
		if scores[i] == 0 || !d.matchesFilters(req) {
			continue
		}
		if d.herd != herd {
			herd, herdVisible = d.herd, cmp.Or(req.Herd, d.herd.Value()) == d.herd.Value() && visible(d.herd.Value())
		}
		if !herdVisible {
			continue
		}
		total++
		if truncated && order(i, top[n-1]) > 0 {
			continue
		}
		top = append(top, i)
		if len(top) == 2*n {
			slices.SortFunc(top, order)
			top, truncated = top[:n], true
		}
	}
	slices.SortFunc(top, order)
	for _, i := range top[:min(n, len(top))] {
		keys = append(keys, x.docs[i].key)
	}
	return keys, total
}
