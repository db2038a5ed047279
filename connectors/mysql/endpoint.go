package mysql

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/pipeline/connect/cdcrow"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// optionSSLMode is this connector's only additional @source option. It takes the same values as `mysql --ssl-mode`.
const optionSSLMode = "sslmode"

const (
	sslDisabled       = "disabled"
	sslPreferred      = "preferred"
	sslRequired       = "required"
	sslVerifyCA       = "verify_ca"
	sslVerifyIdentity = "verify_identity"
)

var serverKind = sqldb.ServerKind{Name: "MySQL", Scheme: "mysql", HostVariable: "MYSQL_HOST", Dialect: dialect}

// parsedEndpoint holds an endpoint's location and options.
type parsedEndpoint struct {
	sqldb.Location
	sslmode      string
	userSettings settings      // from the option file of the user who runs the connector
	captures     bool          // the source uses change data capture
	idleTimeout  time.Duration // for connections; 0 means none
}

// parseEndpoint parses an endpoint. Missing values come from the same places that the mysql client reads.
func parseEndpoint(e connector.Endpoint) (parsedEndpoint, error) {
	userSettings, err := readSettings()
	if err != nil {
		return parsedEndpoint{}, err
	}
	defaults := sqldb.Location{
		Host:     cmp.Or(userSettings["host"], os.Getenv("MYSQL_HOST")),
		Port:     cmp.Or(userSettings["port"], os.Getenv("MYSQL_TCP_PORT"), "3306"),
		Database: userSettings["database"],
	}
	location, err := serverKind.ParseEndpoint(e, defaults, optionSSLMode)
	if err != nil {
		return parsedEndpoint{}, err
	}
	defaultMode := sslPreferred
	if trust.NeedsTLS(location.Host) {
		defaultMode = sslVerifyIdentity
	}
	p := parsedEndpoint{Location: location, userSettings: userSettings, sslmode: strings.ToLower(cmp.Or(e.Options[optionSSLMode], userSettings["ssl-mode"], defaultMode))}
	modes := []string{sslDisabled, sslPreferred, sslRequired, sslVerifyCA, sslVerifyIdentity}
	if !slices.Contains(modes, p.sslmode) {
		return parsedEndpoint{}, connector.InvalidField(optionSSLMode, "use one of "+strings.Join(modes, ", "), "invalid sslmode %q", p.sslmode)
	}
	if p.Table != "" && splitTableName(p.Table) == nil {
		return parsedEndpoint{}, connector.InvalidField(sqldb.OptionTable, "use TABLE or DATABASE.TABLE, with backquotes around a name that contains a dot", "invalid table name %q", p.Table)
	}
	p.captures = e.Follow && p.CursorColumn == ""
	if p.captures && p.Query != "" {
		return parsedEndpoint{}, connector.InvalidField(sqldb.OptionQuery, "use table= and filter the rows in a step, or poll the query with growing=", "change data capture does not support queries")
	}
	return p, nil
}

// tableName returns the qualified name of the endpoint's table.
func (p *parsedEndpoint) tableName() tableName {
	names := append([]string{p.Database}, splitTableName(p.Table)...)
	return tableName{names[len(names)-2], names[len(names)-1]}
}

// splitTableName splits a table name into its one or two parts, each of which may be in backquotes. It returns nil if the
// name is malformed.
func splitTableName(s string) []string {
	var parts []string
	for {
		part, rest, more := strings.Cut(s, ".")
		if strings.HasPrefix(s, "`") {
			end := strings.Index(s[1:], "`")
			if end < 0 {
				return nil
			}
			part, rest = s[1:end+1], s[end+2:]
			if rest, more = strings.CutPrefix(rest, "."); !more && rest != "" {
				return nil
			}
		}
		if part == "" || strings.Contains(part, "`") {
			return nil
		}
		parts = append(parts, part)
		if !more {
			break
		}
		s = rest
	}
	if len(parts) > 2 {
		return nil
	}
	return parts
}

// Plan implements connector.Connector.
func (database) Plan(e connector.Endpoint) (connector.Facts, error) {
	p, err := parseEndpoint(e)
	if err != nil {
		return connector.Facts{}, err
	}
	if err := sqldb.RejectParameters(e); err != nil {
		return connector.Facts{}, err
	}
	facts := serverKind.Facts(e, &p.Location)
	facts.Options[optionSSLMode], facts.Name = p.sslmode, p.dataset()
	if p.captures {
		facts.Format, facts.Operation, facts.Keyed = "jsonl", cdcrow.OpColumn, true
		facts.Log, facts.Login = facts.Namespace, p.User+" "+p.sslmode // all databases of a server share its log
	}
	return facts, nil
}

// dataset returns the OpenLineage dataset name, DATABASE.TABLE. For a query, it is the database name.
func (p *parsedEndpoint) dataset() string {
	names := splitTableName(p.Table)
	if len(names) < 2 {
		names = append([]string{p.Database}, names...)
	}
	return strings.Join(names, ".")
}
