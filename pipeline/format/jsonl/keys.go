package jsonl

import "github.com/runink/runink/internal/plan"

// keys are those of a file's first records, as plan.FoldName and plan.NameWords have them.
type keys struct {
	names []string
	spelt map[string][2]string
	seen  [2]map[string]bool
	twice [2]map[string]bool // what two keys of one record share
}

func newKeys() *keys {
	k := &keys{spelt: map[string][2]string{}}
	for i := range k.seen {
		k.seen[i], k.twice[i] = map[string]bool{}, map[string]bool{}
	}
	return k
}

func (k *keys) add(record []string) {
	for _, key := range record {
		if _, ok := k.spelt[key]; !ok {
			k.names = append(k.names, key)
			k.spelt[key] = [2]string{plan.FoldName(key), plan.NameWords(key)}
		}
	}
	for i := range k.seen {
		first := map[string]string{}
		for _, key := range record {
			name := k.spelt[key][i]
			if other, ok := first[name]; ok && other != key {
				k.twice[i][name] = true
			}
			first[name], k.seen[i][name] = key, true
		}
	}
}
