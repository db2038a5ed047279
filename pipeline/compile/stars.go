package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// tableUse is a reference to a table at an offset of a query.
type tableUse struct {
	at    int
	table *logical.Table
}

// markStarred fills graph.Block.Starred. The steps of a query list their columns, so only its text shows a *.
func (x *expansion) markStarred() {
	q, err := syntax.Parse(x.text)
	if err != nil { // The translation has reported it.
		return
	}
	s := &stars{offsets: map[int]bool{}, visited: map[*syntax.CommonTable]bool{}}
	s.query(q, nil)
	for _, use := range x.uses {
		if use.table != nil && s.offsets[use.at] && x.blocks[use.table.Stream] != nil {
			x.b.Starred = append(x.b.Starred, x.blocks[use.table.Stream].Name)
		}
	}
}

// stars finds the references to tables whose columns reach the result of a query through *.
type stars struct {
	offsets map[int]bool
	visited map[*syntax.CommonTable]bool
}

// query visits a query whose columns all reach the result. with holds the WITH queries in scope, innermost last.
func (s *stars) query(body syntax.Body, with []*syntax.CommonTable) {
	switch n := body.(type) {
	case *syntax.Query:
		s.query(n.Body, slices.Concat(with, n.With))
	case *syntax.SetOperation:
		s.query(n.Left, with)
		s.query(n.Right, with)
	case *syntax.Select:
		for _, target := range n.Targets {
			if star, ok := target.Value.(*syntax.Star); ok {
				for _, from := range n.From {
					s.table(from, star.Of, with)
				}
			}
		}
	}
}

// table visits an item of FROM. qualifier is the t in t.*, or nil.
func (s *stars) table(from syntax.Table, qualifier syntax.Expr, with []*syntax.CommonTable) {
	if join, ok := from.(*syntax.Join); ok {
		s.table(join.Left, qualifier, with)
		if join.Kind != syntax.Semi && join.Kind != syntax.Anti {
			s.table(join.Right, qualifier, with)
		}
		return
	}
	if name, ok := qualifier.(*syntax.Name); qualifier != nil && (!ok || !strings.EqualFold(name.Path[len(name.Path)-1].Name, qualifierOf(from))) {
		return
	}
	switch n := from.(type) {
	case *syntax.DerivedTable:
		s.query(n.Query, with)
	case *syntax.Unpivot:
		s.table(n.From, nil, with)
	case *syntax.NamedTable:
		s.name(strings.Join(n.Path, "."), n.Pos(), with)
	case *syntax.File:
		s.offsets[n.Pos()] = true
	case *syntax.TableFunction:
		s.offsets[n.Call.Pos()] = true
		if len(n.Call.Args) == 0 {
			return
		}
		if table, ok := n.Call.Args[0].(*syntax.Name); ok { // as in tumble(table, …)
			s.name(table.Path[0].Name, table.Pos(), with)
		}
	}
}

func (s *stars) name(name string, at int, with []*syntax.CommonTable) {
	for i, t := range slices.Backward(with) {
		if !strings.EqualFold(t.As, name) {
			continue
		}
		if !s.visited[t] {
			s.visited[t] = true
			s.query(t.Query, with[:i])
		}
		return
	}
	s.offsets[at] = true
}
