package s3

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// fileSet is what a run replaces as a whole: the files whose keys differ only in their number, or one file without a
// number.
type fileSet struct {
	prefix string // of the keys, up to the number
	files  []*stagedFile
	older  []string // the keys of other runs
}

func (p *publication) setsOf(files []*stagedFile) (sets []*fileSet) {
	byPrefix := map[string]*fileSet{}
	for _, f := range files {
		prefix, ok := p.cutNumber(f.key)
		if !ok {
			prefix = f.key
		}
		if byPrefix[prefix] == nil {
			byPrefix[prefix] = &fileSet{prefix: prefix}
			sets = append(sets, byPrefix[prefix])
		}
		byPrefix[prefix].files = append(byPrefix[prefix].files, f)
	}
	return sets
}

// cutNumber returns the part of a key before its file number.
func (p *publication) cutNumber(key string) (prefix string, ok bool) {
	_, suffix, isNumbered := strings.CutLast(p.target.key, connector.FileNumber)
	numbered, ok := strings.CutSuffix(key, suffix)
	at := len(numbered) - connector.FileNumberDigits
	if !isNumbered || !ok || at < 0 || strings.Trim(numbered[at:], "0123456789") != "" {
		return "", false
	}
	return numbered[:at], true
}

// isReplaced reports whether a commit is repeated after a later run has replaced the whole set. It then makes no
// difference whether the uploads were completed or aborted.
func (s *fileSet) isReplaced() bool {
	return !slices.ContainsFunc(s.files, func(f *stagedFile) bool { return !f.isClosed || f.isPublished() }) &&
		slices.ContainsFunc(s.files, func(f *stagedFile) bool { return f.current != nil && f.current.modified >= f.stagedAt })
}

func (p *publication) forEachSet(ctx context.Context, sets []*fileSet, do func(context.Context, *fileSet) error) error {
	return concurrently(ctx, len(sets), func(ctx context.Context, i int) error {
		return explainReplacing(do(ctx, sets[i]), "replace the files next to %s", sets[i].files[0].uri)
	})
}

// list returns the ETags of the objects that are read together with a set, by key.
func (p *publication) list(ctx context.Context, s *fileSet) (map[string]string, error) {
	etags := map[string]string{}
	for o, err := range s3client.Objects(ctx, p.client, &s3.ListObjectsV2Input{Bucket: &p.target.bucket, Prefix: &s.prefix, Delimiter: aws.String("/")}) {
		if err != nil {
			return nil, err
		}
		if prefix, ok := p.cutNumber(o.Name); ok && prefix == s.prefix {
			etags[o.Name] = o.Version
		}
	}
	return etags, nil
}

func (p *publication) findOlder(ctx context.Context, s *fileSet) error {
	etags, err := p.list(ctx, s)
	for _, f := range s.files {
		delete(etags, f.key)
	}
	s.older = slices.Collect(maps.Keys(etags))
	return err
}

func (p *publication) deleteOlder(ctx context.Context, sets []*fileSet) error {
	var keys []string
	for _, s := range sets {
		keys = append(keys, s.older...)
	}
	return concurrently(ctx, len(keys), func(ctx context.Context, i int) error {
		return explainReplacing(p.remove(ctx, keys[i]), "delete the older file %s", keys[i])
	})
}

func (p *publication) remove(ctx context.Context, key string) error {
	if _, err := p.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &p.target.bucket, Key: &key}); !isGone(err) {
		return err
	}
	return nil
}

// checkUnmixed fails if another client has changed the set during the commit.
func (p *publication) checkUnmixed(ctx context.Context, s *fileSet) error {
	etags, err := p.list(ctx, s)
	if err != nil {
		return err
	}
	isChanged := func(f *stagedFile) bool { return strings.Trim(etags[f.key], `"`) != strings.Trim(f.current.etag, `"`) }
	if len(etags) != len(s.files) || slices.ContainsFunc(s.files, isChanged) {
		return errLost(errMixed, overlapHint)
	}
	return nil
}
