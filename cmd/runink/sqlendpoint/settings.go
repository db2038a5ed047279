package sqlendpoint

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// setting is a configuration parameter. The endpoint accepts only the values that it obeys.
type setting struct {
	name, initial string
	isReported    bool
	// accept returns the form in which a value is shown. It is nil if the setting cannot be changed.
	accept func(value string) (string, bool)
}

func allSettings() []setting {
	readCommitted := only("read committed", "read uncommitted")
	anyBoolean := only("on", "off", "true", "false") // Nothing can be written either way.
	return []setting{
		{"application_name", "", true, anyText},
		{"bytea_output", "hex", false, only("hex")},
		{"client_encoding", "UTF8", true, only("UTF8", "utf-8", "unicode", "'utf-8'", "sql_ascii")},
		{"client_min_messages", "notice", false, anyText},
		{"DateStyle", "ISO, MDY", true, only("ISO, MDY", "iso", "iso,mdy", "iso, ymd", "iso,ymd")},
		{"default_transaction_isolation", "read committed", false, readCommitted},
		{"default_transaction_read_only", "on", true, anyBoolean},
		{"extra_float_digits", "1", false, only("1", "2", "3")}, // Each of these means the shortest exact text.
		{"in_hot_standby", "off", true, nil},
		{"integer_datetimes", "on", true, nil},
		{"IntervalStyle", "postgres", true, only("postgres")},
		{"is_superuser", "off", true, nil},
		{"lc_collate", "C", false, nil},
		{"lock_timeout", "0", false, timeout}, // There are no locks to wait for.
		{"max_identifier_length", "63", false, nil},
		{"max_index_keys", "32", false, nil},
		{"search_path", `"$user", public`, false, anyText},
		{"server_encoding", "UTF8", true, nil},
		{"server_version", pgcatalog.Version, true, nil},
		{"server_version_num", pgcatalog.VersionNumber, false, nil},
		{"session_authorization", "", true, nil},
		{"standard_conforming_strings", "on", true, only("on", "true")},
		{"statement_timeout", "0", false, timeout},
		{"TimeZone", "UTC", true, only("UTC", "etc/utc", "gmt", "etc/gmt", "z", "0", "+00:00", "local")},
		{"transaction_isolation", "read committed", false, readCommitted},
		{"transaction_read_only", "on", false, anyBoolean},
	}
}

func anyText(value string) (string, bool) {
	const maxLength = 1000
	return value, len(value) <= maxLength
}

// only accepts a value, and others that have the same effect.
func only(shown string, synonyms ...string) func(string) (string, bool) {
	return func(value string) (string, bool) {
		return shown, strings.EqualFold(value, shown) || slices.Contains(synonyms, strings.ToLower(value))
	}
}

func timeout(value string) (string, bool) {
	d, ok := parseTimeout(value)
	switch {
	case d == 0:
		return "0", ok
	case d%time.Minute == 0:
		return strconv.Itoa(int(d/time.Minute)) + "min", ok
	case d%time.Second == 0:
		return strconv.Itoa(int(d/time.Second)) + "s", ok
	}
	return strconv.Itoa(int(max(d/time.Millisecond, 1))) + "ms", ok
}

func parseTimeout(value string) (time.Duration, bool) {
	if _, err := strconv.Atoi(value); err == nil {
		value += "ms"
	}
	d, err := time.ParseDuration(strings.NewReplacer("min", "m", " ", "").Replace(value))
	return d, err == nil && d >= 0
}

func findSetting(name string) (setting, error) {
	for _, s := range allSettings() {
		if strings.EqualFold(s.name, name) {
			return s, nil
		}
	}
	return setting{}, failure(codeUnknownObject, "pg_settings lists the parameters", "unrecognized configuration parameter %q", name)
}

func checkSetting(name, value string) (string, error) {
	s, err := findSetting(name)
	if err != nil {
		return "", err
	}
	if s.accept == nil {
		return "", failure(codeFixedSetting, "", "parameter %q cannot be changed", s.name)
	}
	shown, ok := s.accept(value)
	if !ok {
		return "", failure(codeInvalidValue, "the default is "+s.initial, "the value %.80q of parameter %q is not supported", value, s.name)
	}
	return strings.Clone(shown), nil
}

func defaultSettings(user string) map[string]string {
	values := map[string]string{}
	for _, s := range allSettings() {
		values[strings.ToLower(s.name)] = s.initial
	}
	values["session_authorization"] = user
	return values
}

// settings holds values by name in lower case. Its maps are never modified, so a copy is a snapshot.
type settings struct {
	session, local map[string]string
}

func (s settings) all() map[string]string {
	values := maps.Clone(s.session)
	maps.Copy(values, s.local)
	return values
}

func (s settings) with(name, value string, isLocal bool) settings {
	changed := settings{session: maps.Clone(s.session), local: map[string]string{}}
	maps.Copy(changed.local, s.local)
	if isLocal {
		changed.local[name] = value
	} else {
		changed.session[name] = value
		delete(changed.local, name)
	}
	return changed
}

func (c *session) set(s *syntax.Set) error {
	tag := "SET"
	if s.IsReset {
		tag = "RESET"
	}
	if s.IsReset && s.Name == "all" {
		c.settings = settings{session: c.initial}
		c.complete("%s", tag)
		return nil
	}
	values := slices.Clone(s.Values)
	if s.Values == nil {
		values = []string{c.initial[s.Name]}
	} else if s.Name == "search_path" {
		for i, schema := range values {
			values[i] = types.QuoteName(schema)
		}
	}
	value, err := checkSetting(s.Name, strings.Join(values, ", "))
	if err != nil {
		return err
	}
	c.settings = c.settings.with(strings.Clone(s.Name), value, s.IsLocal)
	c.complete("%s", tag)
	return nil
}

func (c *session) show(name string) (rows, error) {
	s, err := findSetting(name)
	if err != nil {
		return nil, err
	}
	return &singleValue{name: s.name, value: c.settings.all()[name]}, nil
}

// reportSettings tells the client of the changes that its driver may depend on.
func (c *session) reportSettings() {
	values := c.settings.all()
	for _, s := range allSettings() {
		name := strings.ToLower(s.name)
		if s.isReported && (c.reported == nil || c.reported[name] != values[name]) {
			c.send(&pgproto3.ParameterStatus{Name: s.name, Value: values[name]})
		}
	}
	c.reported = values
}

// catalogSession returns what a query needs to know about the session.
func (c *session) catalogSession() pgcatalog.Session {
	s := pgcatalog.Session{Database: c.herd, User: c.user, ProcessID: c.key.ProcessID, Settings: c.settings.all()}
	for schema := range strings.SplitSeq(s.Settings["search_path"], ",") {
		schema = strings.ToLower(strings.Trim(schema, ` "`))
		if schema == "$user" {
			schema = c.user
		}
		s.SearchPath = append(s.SearchPath, schema)
	}
	return s
}

// queryTimeout lets a session lower the server's limit.
func (c *session) queryTimeout() time.Duration {
	if own, _ := parseTimeout(c.settings.all()["statement_timeout"]); own > 0 {
		return min(own, c.server.QueryTimeout)
	}
	return c.server.QueryTimeout
}
