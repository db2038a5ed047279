// Package sqldb holds the code shared by the SQL database connectors. It parses endpoints, implements incremental
// reads by a cursor column, and provides hints for errors that are common to all servers.
package sqldb

import (
	"cmp"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// Options of @source and @sink that all databases support.
const (
	OptionTable    = "table"
	OptionQuery    = "query" // sources only
	OptionHost     = "host"
	OptionPort     = "port"
	OptionDatabase = "database"
)

// optionCollation accepts that text is compared by its bytes. Only the compiler needs it, so plans omit it.
const optionCollation = "collation"

// ServerKind describes a type of database server, such as PostgreSQL.
type ServerKind struct {
	Name   string // used in messages
	Scheme string // URI scheme
	// HostVariable and DatabaseVariable are the environment variables that can supply the host and the database
	// name. They may be empty.
	HostVariable, DatabaseVariable string
	Dialect                        Dialect
}

// Location identifies the server, database, and table or query of an endpoint.
type Location struct {
	Host, Port, Database string
	User                 string // from the URI; may be empty
	Table, Query         string // a sink has a table; a source has exactly one of the two
	CursorColumn         string // for a source that is read incrementally
}

// Address returns host:port.
func (p *Location) Address() string { return net.JoinHostPort(p.Host, p.Port) }

// SourceName describes a source's table or query, for messages and split names.
func (p *Location) SourceName() string {
	if p.Table == "" {
		return "the query"
	}
	return "table " + p.Table
}

// ParseEndpoint parses an endpoint and fills in missing values from defaults. extraOptions lists the options that the
// connector supports in addition to the common ones.
func (s ServerKind) ParseEndpoint(e connector.Endpoint, defaults Location, extraOptions ...string) (Location, error) {
	u, err := url.Parse(e.URI)
	if err != nil { // the error text includes the URI, which could contain a password
		return Location{}, connector.InvalidField("uri", s.uriHint(""), "invalid database URI")
	}
	if _, hasPassword := u.User.Password(); hasPassword {
		return Location{}, connector.InvalidField("uri", `store the password in a secret, and reference it with @secret("PATH", as="auth")`, "the URI contains a password")
	}
	if u.RawQuery != "" {
		return Location{}, connector.InvalidField("uri", "move the parameters after the question mark into options of the block, such as sslmode=", "the URI has query parameters")
	}
	if err := s.checkOptionNames(e, extraOptions); err != nil {
		return Location{}, err
	}
	o := e.Options
	if collation, ok := o[optionCollation]; ok && collation != "binary" {
		return Location{}, connector.InvalidField(optionCollation, "write collation=binary", "text cannot be compared by the collation %q", collation)
	}
	loc := Location{
		Host:     cmp.Or(u.Hostname(), o[OptionHost], defaults.Host),
		Port:     cmp.Or(u.Port(), o[OptionPort], defaults.Port),
		Database: cmp.Or(strings.TrimPrefix(u.Path, "/"), o[OptionDatabase], defaults.Database),
		User:     u.User.Username(), Table: o[OptionTable], Query: strings.TrimRight(o[OptionQuery], "; \n\t"), CursorColumn: o[OptionCursorColumn],
	}
	if err := s.check(&loc, e.Sink); err != nil {
		return Location{}, err
	}
	if loc.Query, err = s.Dialect.bind(loc.Query, e.Params); err != nil {
		return Location{}, err
	}
	return loc, loc.checkResume(e)
}

// uriHint returns the hint for an invalid or incomplete URI.
func (s ServerKind) uriHint(variable string) string {
	hint := "use the form " + s.Scheme + "://HOST:PORT/DATABASE"
	if variable != "" {
		hint += ", or set " + variable
	}
	return hint
}

func (s ServerKind) checkOptionNames(e connector.Endpoint, extraOptions []string) error {
	kind, names := "source", []string{OptionTable, OptionQuery, OptionCursorColumn, optionCollation}
	if e.Sink {
		kind, names = "sink", []string{OptionTable}
	}
	names = append(append(names, extraOptions...), OptionHost, OptionPort, OptionDatabase)
	for name := range e.Options {
		if !slices.Contains(names, name) {
			return connector.InvalidField(name, "use one of these options: "+strings.Join(names, ", "), "a %s in %s has no option %s", kind, s.Name, name)
		}
	}
	return nil
}

func (s ServerKind) check(loc *Location, sink bool) error {
	switch {
	case loc.Host == "":
		return connector.InvalidField("uri", s.uriHint(s.HostVariable), "the URI does not specify a server")
	case strings.HasPrefix(loc.Host, "/"):
		return connector.InvalidField("uri", s.uriHint(""), "the server address is a local Unix socket")
	case loc.Database == "":
		return connector.InvalidField("uri", s.uriHint(s.DatabaseVariable), "the URI does not specify a database")
	case sink && loc.Table == "":
		return connector.InvalidField(OptionTable, `add an option such as table="orders"`, "the sink does not specify a table")
	case !sink && loc.Table == "" && loc.Query == "":
		return connector.InvalidField(OptionTable, `add an option such as table="orders" or query="SELECT …"`, "the source specifies neither a table nor a query")
	case !sink && loc.Table != "" && loc.Query != "":
		return connector.InvalidField(OptionQuery, "remove one of them", "the source specifies both a table and a query")
	}
	return nil
}

// Credentials splits a secret of the form USER:PASSWORD.
func (s ServerKind) Credentials(auth string) (user, password string, err error) {
	user, password, ok := strings.Cut(strings.TrimSpace(auth), ":")
	if !ok || user == "" {
		return "", "", connector.Invalid("set the secret to USER:PASSWORD", "the secret for %s has an invalid format", s.Name)
	}
	return user, password, nil
}

// MissingCredentialsError returns the error for an endpoint that runs in a cluster without a secret. There are no user
// settings to fall back on in a cluster.
func (s ServerKind) MissingCredentialsError() error {
	return connector.Invalid(`store USER:PASSWORD in a secret, and reference it with @secret("PATH", as="auth")`, "no credentials for %s", s.Name)
}

// Facts returns the part of Plan's result that is the same for all databases. The options include the values that
// came from the user's environment.
func (s ServerKind) Facts(e connector.Endpoint, loc *Location) connector.Facts {
	options := map[string]string{OptionHost: loc.Host, OptionPort: loc.Port, OptionDatabase: loc.Database}
	maps.Copy(options, e.Options)
	delete(options, optionCollation)
	return connector.Facts{
		Hosts: []string{loc.Address()}, Format: "csv", Options: options, Namespace: s.Scheme + "://" + loc.Address(),
		BindsParams: len(e.Params) > 0,
		Alone:       !e.Sink, // the splits are read from a snapshot, which only the listing process holds
	}
}
