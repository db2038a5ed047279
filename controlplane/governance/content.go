package governance

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
)

// Wrote reports whether a committed run has an output with the given content.
func Wrote(r barn.Reader, run, digest string) bool {
	_, ok := r.Get(dataKey(digest, true) + run)
	return ok
}

// runsWithContent returns the first runs that wrote or read the given content.
func runsWithContent(r barn.Reader, digest string, written bool) (runs []string) {
	prefix := dataKey(digest, written)
	r.Range(prefix, func(key string, _ barn.Value) bool {
		runs = append(runs, strings.TrimPrefix(key, prefix))
		return len(runs) < maxVersions
	})
	return runs
}

// WrittenAs returns the URIs under which a herd's runs have written the given content.
func WrittenAs(r barn.Reader, herd, digest string) (uris []string, err error) {
	for _, run := range runsWithContent(r, digest, true) {
		rec, _, err := Find(r, run)
		if err != nil {
			return nil, err
		}
		for _, n := range rec.Nodes {
			if rec.Herd == herd && n.Written && n.Digest == digest && n.Rows > 0 && !slices.Contains(uris, n.Name) {
				uris = append(uris, n.Name)
			}
		}
	}
	return uris, nil
}

// eachUse calls visit for the uses of a dataset, newest first, until it returns false.
func eachUse(r barn.Reader, dataset string, visit func(run string, u datasetUse) bool) (err error) {
	r.Range(usePrefix+escapeDataset(dataset)+"/", func(key string, v barn.Value) bool {
		var u datasetUse
		u, err = barn.Decode[datasetUse](key, v)
		return err == nil && visit(key[strings.LastIndexByte(key, '/')+1:], u)
	})
	return err
}

// LastWriter returns the run that last wrote a dataset, or "" if none of its recent uses was a write.
func LastWriter(r barn.Reader, dataset string) (writer string, err error) {
	uses := 0
	err = eachUse(r, dataset, func(run string, u datasetUse) bool {
		if u.Written {
			writer = run
		}
		uses++
		return writer == "" && uses < maxVersions
	})
	return writer, err
}

// supplies reports whether an output of one run can be where another run got an input. Equal content is not enough, or
// a file would derive from its own copy. Under another name, the input must have first appeared after the output, and
// must not be the output of a run itself.
func (w *walk) supplies(writer *Record, output *Node, reader *Record, input *Node) (bool, error) {
	name := DatasetID(reader.Herd, input.Name)
	if name == DatasetID(writer.Herd, output.Name) {
		return true, nil
	}
	firstReader, err := w.firstReader(name, input.Digest)
	return firstReader != nil && firstReader.Time.After(writer.Time), err
}

// firstReader returns the first run that used a dataset with the given content, or nil if that run wrote it.
func (w *walk) firstReader(dataset, digest string) (*Record, error) {
	key := [2]string{dataset, digest}
	if _, known := w.firstReaders[key]; !known {
		err := eachUse(w.r, dataset, func(run string, u datasetUse) bool {
			switch {
			case u.Digest != digest:
			case u.Written:
				w.firstReaders[key] = ""
			default:
				w.firstReaders[key] = run
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return w.record(w.firstReaders[key])
}
