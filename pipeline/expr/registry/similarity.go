package registry

import (
	"errors"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/expr/ops"
)

// These functions compare bytes, as DuckDB's do.
func addSimilarities(t table) {
	t.add("hamming mismatches", checkedBinary(hamming))
	t.add("jaccard", checkedBinary(jaccard))
	t.add("jaro_similarity", binary(jaro))
	t.add("jaro_winkler_similarity", binary(jaroWinkler))
	t.add("damerau_levenshtein", checkedBinary(damerauLevenshtein))
}

func hamming(a, b string) (distance int64, _ error) {
	if len(a) != len(b) || a == "" {
		return 0, errors.New("the texts must have the same length, and must not be empty")
	}
	for i := range len(a) {
		if a[i] != b[i] {
			distance++
		}
	}
	return distance, nil
}

func jaccard(a, b string) (float64, error) {
	if a == "" || b == "" {
		return 0, errors.New("the texts must not be empty")
	}
	distinctBytes := func(s string) float64 {
		return float64(len(slicesx.Distinct([]byte(s))))
	}
	union := distinctBytes(a + b)
	return (distinctBytes(a) + distinctBytes(b) - union) / union, nil
}

func jaro(a, b string) float64 {
	reach := max(max(len(a), len(b))/2-1, 0)
	isMatched := make([]bool, len(b))
	var matches []byte // in the order of a
	for i := range len(a) {
		for k := max(i-reach, 0); k < min(i+reach+1, len(b)); k++ {
			if !isMatched[k] && a[i] == b[k] {
				isMatched[k] = true
				matches = append(matches, a[i])
				break
			}
		}
	}
	m := float64(len(matches))
	if m == 0 {
		return 0
	}
	misplaced := 0
	for k, matched := range isMatched {
		if !matched {
			continue
		}
		if b[k] != matches[0] {
			misplaced++
		}
		matches = matches[1:]
	}
	return (m/float64(len(a)) + m/float64(len(b)) + (m-float64(misplaced/2))/m) / 3
}

func jaroWinkler(a, b string) float64 {
	const threshold, maxPrefix, weight = 0.7, 4, 0.1
	similarity := jaro(a, b)
	if similarity <= threshold {
		return similarity
	}
	prefix := 0
	for prefix < min(len(a), len(b), maxPrefix) && a[prefix] == b[prefix] {
		prefix++
	}
	return similarity + float64(prefix)*weight*(1-similarity)
}

// damerauLevenshtein is the algorithm of Lowrance and Wagner (1975).
func damerauLevenshtein(a, b string) (int64, error) {
	if ops.CheckSize(int64(len(a)+1), (len(b)+1)*elementSize) != nil {
		return 0, errors.New("the texts are too long for damerau_levenshtein")
	}
	distance := make([][]int, len(a)+1)
	var lastRow [256]int // of each byte in a
	for i := range distance {
		distance[i] = make([]int, len(b)+1)
		lastMatch := 0
		for k := range distance[i] {
			switch {
			case i == 0 || k == 0:
				distance[i][k] = i + k
			case a[i-1] == b[k-1]:
				distance[i][k] = distance[i-1][k-1]
				lastMatch = k
			default:
				distance[i][k] = 1 + min(distance[i-1][k-1], distance[i-1][k], distance[i][k-1])
				if row := lastRow[b[k-1]]; row > 0 && lastMatch > 0 {
					distance[i][k] = min(distance[i][k], distance[row-1][lastMatch-1]+i-row+k-lastMatch-1)
				}
			}
		}
		if i > 0 {
			lastRow[a[i-1]] = i
		}
	}
	return int64(distance[len(a)][len(b)]), nil
}
