package project

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/lang"
)

// Below returns the pipelines of a file, or of a directory and all below it. path is relative to the project's directory.
func (p *Project) Below(path string) []*Pipeline {
	path = filepath.Clean(path)
	return p.filter(func(x *Pipeline) bool {
		return path == "." || x.Path == path || strings.HasPrefix(x.Path, path+string(filepath.Separator))
	})
}

func (p *Project) filter(keeps func(*Pipeline) bool) (found []*Pipeline) {
	for _, x := range p.Pipelines {
		if keeps(x) {
			found = append(found, x)
		}
	}
	return found
}

// Select returns the pipelines that any of the selectors names, each after its upstream. A + before a selector adds everything
// upstream, and one after it everything downstream. All pipelines must have been compiled.
//
// Errors: NotFound; Invalid if a selector is ambiguous.
func (p *Project) Select(selectors ...string) ([]*Pipeline, error) {
	downstream := map[*Pipeline][]*Pipeline{}
	for _, x := range p.Pipelines {
		for _, writer := range x.Upstream {
			downstream[writer] = append(downstream[writer], x)
		}
	}
	isSelected := map[*Pipeline]bool{}
	for _, selector := range selectors {
		name, addsUpstream := strings.CutPrefix(selector, "+")
		name, addsDownstream := strings.CutSuffix(name, "+")
		named, err := p.named(name)
		if err != nil {
			return nil, err
		}
		if addsUpstream {
			addReachable(isSelected, named, func(x *Pipeline) []*Pipeline { return x.Upstream })
		}
		if addsDownstream {
			addReachable(isSelected, named, func(x *Pipeline) []*Pipeline { return downstream[x] })
		}
		for _, x := range named {
			isSelected[x] = true
		}
	}
	return slicesx.Filter(p.order, func(x *Pipeline) bool { return isSelected[x] }), nil
}

func addReachable(to map[*Pipeline]bool, from []*Pipeline, neighbours func(*Pipeline) []*Pipeline) {
	isVisited := map[*Pipeline]bool{}
	for queue := slices.Clone(from); len(queue) > 0; queue = queue[1:] {
		if x := queue[0]; !isVisited[x] {
			isVisited[x] = true
			to[x] = true
			queue = append(queue, neighbours(x)...)
		}
	}
}

// named returns the pipeline with a whole name, or else those of a path, or else the one whose name has that end.
func (p *Project) named(name string) ([]*Pipeline, error) {
	const op = "select pipelines"
	if found := p.filter(func(x *Pipeline) bool { return x.Name == name }); found != nil {
		return found, nil
	}
	if found := p.Below(name); found != nil && name != "" {
		return found, nil
	}
	found := p.filter(func(x *Pipeline) bool { return IsShortName(name, x.Name) })
	switch {
	case len(found) == 0:
		var ends []string
		for _, x := range p.Pipelines {
			ends = append(ends, x.Name[strings.LastIndexByte(x.Name, '.')+1:])
		}
		return nil, errs.E(errs.NotFound, op, "project %s has no pipeline or directory %q", p.Name, name).WithField("--select").
			WithHint("%s", cmp.Or(lang.DidYouMean(name, ends), "write the end of a pipeline's name, or a path from the project's directory"))
	case len(found) > 1:
		return nil, errs.E(errs.Invalid, op, "%q may mean %s or %s", name, found[0].Name, found[1].Name).WithField("--select").WithHint("write the whole name")
	}
	return found, nil
}

// IsShortName reports whether short is the last parts of a pipeline's name, with dots or slashes between them.
func IsShortName(short, name string) bool {
	return strings.HasSuffix("."+name, "."+strings.ReplaceAll(short, "/", "."))
}
