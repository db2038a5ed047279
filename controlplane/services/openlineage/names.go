package openlineage

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/dataset"
)

// uri returns the catalog's name of a dataset, which is also the one that a pipeline's connector gives it.
func (p *posting) uri(n named) string {
	if n.Namespace == p.own {
		return "file://" + n.Name
	}
	switch scheme(n) {
	case "mariadb":
		n.Namespace = "mysql" + n.Namespace[len("mariadb"):]
	case "postgres":
		// Spark puts the database before the table as its user wrote it, so the default schema is missing.
		if parts := strings.Split(n.Name, "."); len(parts) == 2 && parts[0] != "public" && len(n.Namespace)+len(n.Name) < dataset.MaxURI-len("://public.") {
			n.Name = parts[0] + ".public." + parts[1]
		}
	}
	return dataset.URI(n.Namespace, n.Name)
}

func scheme(n named) string {
	s, _, _ := strings.Cut(dataset.URI(n.Namespace, ""), ":")
	return s
}

// otherNames returns the names that a dataset has in other systems. Spark names a table by its location and links to the
// metastore's name, and Hive does the reverse. A link within one system is left out: it is a name in Spark's or Flink's
// own session, which no other tool knows.
func (d *eventDataset) otherNames() (names []named) {
	for _, link := range d.Facets.Symlinks.Identifiers {
		if link.check("") == nil && scheme(link) != scheme(d.named) && !slices.Contains(names, link) {
			names = append(names, link)
		}
	}
	return names
}

// withOtherNames repeats each dataset under its other names. The copies have no rows, so that a job's rows count once.
func withOtherNames(list []eventDataset) (out []eventDataset) {
	for _, d := range list {
		out = append(out, d)
		for _, n := range d.otherNames() {
			d.named, d.repeated = n, true
			out = append(out, d)
		}
	}
	return out
}

// spellings returns the URIs of each input of an event, by the URI that the event's column lineage has for it.
func (p *posting) spellings(inputs []eventDataset) map[string][]string {
	all := map[string][]string{}
	for _, d := range inputs {
		uris := []string{p.uri(d.named)}
		for _, n := range d.otherNames() {
			uris = append(uris, p.uri(n))
		}
		all[uris[0]] = uris
	}
	return all
}
