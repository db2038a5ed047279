package slurmconf

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/encoding"
	"golang.org/x/text/transform"

	utf "golang.org/x/text/encoding/unicode"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// Place identifies a line in a file.
type Place struct {
	File string `json:"file"`
	Line int    `json:"line"`
}

func (p Place) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

func (p Place) errorf(format string, args ...any) *errs.Error {
	return errs.E(errs.Invalid, p.String(), format, args...)
}

// setting is one Key=Value pair.
type setting struct {
	Place
	key, value string
}

func (s setting) String() string {
	if s.key == "" { // something that the files leave out
		return s.value
	}
	return s.key + "=" + s.value
}

func (s setting) is(keys ...string) bool {
	return slices.ContainsFunc(keys, func(k string) bool { return strings.EqualFold(k, s.key) })
}

// entry holds the settings of one line. The first setting identifies the object that the line describes, as in
// NodeName=n1 or Account - 'lab'.
type entry []setting

// get returns the last setting for key, which is the effective one. If key is not set, the result has an empty key.
func (e entry) get(key string) (last setting) {
	for _, s := range e {
		if s.is(key) {
			last = s
		}
	}
	return last
}

// line is a logical line, including its continuation lines.
type line struct {
	Place
	text string
}

// lines reads a text file in UTF-8, or in UTF-16 with a byte order mark. It accepts any style of line break.
func (im *importer) lines(file string) (all []line, err error) {
	data, err := im.readFile(file)
	if err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err)
	}
	if data, _, err = transform.Bytes(utf.BOMOverride(encoding.Nop.NewDecoder()), data); err != nil || bytes.IndexByte(data, 0) >= 0 {
		return nil, errs.E(errs.Invalid, file, "not a text file").WithHint("save it as UTF-8")
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n", "\x1a", "").Replace(strings.ToValidUTF8(string(data), "?"))
	for i, text := range strings.Split(text, "\n") {
		all = append(all, line{Place{file, i + 1}, strings.TrimSpace(text)})
	}
	return all, nil
}

// withoutComment cuts a line of slurm.conf at the first # that is not escaped with a backslash.
func withoutComment(text string) string {
	for i := range len(text) {
		if text[i] == '#' && (i == 0 || text[i-1] != '\\') {
			text = text[:i]
			break
		}
	}
	return strings.TrimSpace(strings.ReplaceAll(text, `\#`, "#"))
}

// maxIncludes stops the recursion when a file includes itself.
const maxIncludes = 200

// readConf appends the entries of a slurm.conf and of the files that it includes. Relative paths are resolved
// against dir.
func (im *importer) readConf(dir, file string) error {
	all, err := im.lines(file)
	for i := 0; err == nil && i < len(all); i++ {
		l := line{all[i].Place, withoutComment(all[i].text)}
		for strings.HasSuffix(l.text, `\`) {
			l.text = strings.TrimSuffix(l.text, `\`)
			if i+1 < len(all) {
				i++
				if next := withoutComment(all[i].text); strings.HasSuffix(l.text, ",") {
					l.text += next
				} else {
					l.text += " " + next
				}
			}
		}
		if words := strings.Fields(l.text); len(words) == 2 && strings.EqualFold(words[0], "include") {
			err = im.include(dir, l.Place, strings.Trim(words[1], `"`))
		} else if len(words) > 0 {
			var e entry
			if e, err = parseSettings(l); err == nil {
				im.conf = append(im.conf, e)
			}
		}
	}
	return err
}

func (im *importer) include(dir string, at Place, name string) error {
	if im.includes++; im.includes > maxIncludes {
		return at.errorf("more than %d files are included", maxIncludes).WithHint("check for a file that includes itself")
	}
	if name = strings.ReplaceAll(name, "%c", im.global("ClusterName").value); !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	if _, err := im.readFile(name); err != nil {
		return at.errorf("%w", err).WithHint("copy the included file to that path, or change this line")
	}
	return im.readConf(dir, name)
}

// parseSettings parses Key=Value pairs separated by white space. A value may be in double quotes.
func parseSettings(l line) (e entry, err error) {
	for rest := l.text; rest != ""; rest = strings.TrimSpace(rest) {
		key, value, ok := strings.Cut(rest, "=")
		if key = strings.TrimSpace(key); !ok || key == "" || strings.ContainsFunc(key, func(r rune) bool { return unicode.IsSpace(r) || r > unicode.MaxASCII }) {
			return nil, l.errorf("expected Key=Value at %.40q", rest).WithHint("put values that contain spaces in double quotes")
		}
		// "A = 1" is one setting, and "A= B=1" is two.
		if trimmed := strings.TrimSpace(value); trimmed != "" && (trimmed == value || !strings.Contains(strings.Fields(trimmed)[0], "=")) {
			value = trimmed
		}
		if quoted, isQuoted := strings.CutPrefix(value, `"`); isQuoted {
			if value, rest, ok = strings.Cut(quoted, `"`); !ok {
				return nil, l.errorf("the value of %s has no closing quote", key)
			}
		} else if end := strings.IndexFunc(value, unicode.IsSpace); end >= 0 {
			value, rest = value[:end], value[end:]
		} else {
			rest = ""
		}
		e = append(e, setting{l.Place, key, value})
	}
	return e, nil
}

// readDump appends the entries of a file written by `sacctmgr dump`, `sacctmgr --parsable2 show qos`,
// `sshare --parsable2` or `scontrol show assoc_mgr`.
func (im *importer) readDump(file string) error {
	all, err := im.lines(file)
	all = slices.DeleteFunc(all, func(l line) bool { return l.text == "" || l.text[0] == '#' })
	if err == nil && len(all) == 0 {
		return errs.E(errs.Invalid, file, "the file has no entries").WithHint("create the file with: sacctmgr dump CLUSTER file=FILE")
	}
	if err == nil && hasColumn(all[0], "RawUsage") && hasColumn(all[0], "Account") && hasColumn(all[0], "User") {
		im.UsageFiles = append(im.UsageFiles, file)
		return readTable(all, "Account", "Account", &im.usage)
	}
	if err == nil && all[0].text == qosUsageTitle {
		im.UsageFiles = append(im.UsageFiles, file)
		return im.readQOSUsage(all)
	}
	if err == nil && hasColumn(all[0], "Name") {
		return readTable(all, "Name", "QOS", &im.dump)
	}
	for i := 0; err == nil && i < len(all); i++ {
		var e entry
		if e, err = parseDumpLine(all[i]); err == nil {
			im.dump = append(im.dump, e)
		}
	}
	return err
}

func cells(l line) []string {
	all := strings.Split(l.text, "|")
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return all
}

func columnIndex(header line, name string) int {
	return slices.IndexFunc(cells(header), func(column string) bool { return strings.EqualFold(column, name) })
}

func hasColumn(header line, name string) bool {
	return !strings.Contains(header.text, "-") && columnIndex(header, name) >= 0
}

// readTable appends an entry for each row. Its first setting has the given kind, and the value of nameColumn.
func readTable(all []line, nameColumn, kind string, entries *[]entry) error {
	header, name := cells(all[0]), columnIndex(all[0], nameColumn)
	for _, l := range all[1:] {
		row := cells(l)
		if len(row) != len(header) {
			return l.errorf("the line has %d columns, but the header has %d", len(row), len(header))
		}
		if strings.Trim(l.text, "|-= ") == "" { // an empty row, or a rule
			continue
		}
		if row[name] == "" {
			return l.errorf("the column %s is empty", nameColumn)
		}
		e := entry{{l.Place, kind, row[name]}}
		for i, cell := range row {
			if cell != "" && i != name {
				e = append(e, setting{l.Place, header[i], cell})
			}
		}
		*entries = append(*entries, e)
	}
	return nil
}

// parseDumpLine parses a line such as: User - 'ada':DefaultAccount='lab':MaxWall=1-00:00:00
func parseDumpLine(l line) (entry, error) {
	kind, rest, _ := strings.Cut(l.text, "-")
	e := entry{{Place: l.Place, key: strings.TrimSpace(kind)}}
	if !e[0].is("Cluster", "Parent", "Account", "Project", "User", "QOS") {
		return nil, l.errorf("expected Cluster, Parent, Account, User or QOS followed by a hyphen at %.40q", l.text).
			WithHint("create the file with `sacctmgr dump CLUSTER file=FILE` or `sacctmgr --parsable2 show qos`, or for usage with `sshare --all --long --parsable2`")
	}
	var parts []string
	var quote rune
	var part strings.Builder
	for _, r := range rest + ":" {
		switch {
		case r == quote:
			quote = 0
		case quote == 0 && (r == '\'' || r == '"'):
			quote = r
		case quote == 0 && r == ':':
			parts = append(parts, strings.TrimSpace(part.String()))
			part.Reset()
		default:
			part.WriteRune(r)
		}
	}
	if quote != 0 || parts[0] == "" {
		return nil, l.errorf("the line has no name, or has an unterminated quote")
	}
	e[0].value = parts[0]
	for _, text := range parts[1:] {
		// Colons also occur inside times and inside values such as gres/gpu:a100=2.
		key, value, ok := strings.Cut(text, "=")
		switch last := &e[len(e)-1]; {
		case text == "":
		case len(e) > 1 && (!ok || strings.HasPrefix(last.value[strings.LastIndexAny(last.value, ",=")+1:], "gres/")):
			last.value += ":" + text
		case !ok:
			return nil, l.errorf("expected Key=Value at %.40q", text)
		default:
			e = append(e, setting{l.Place, strings.TrimSpace(key), strings.TrimSpace(value)})
		}
	}
	return e, nil
}

// withDefaults returns the entries of one kind. Each entry inherits the settings of the preceding DEFAULT lines,
// unless it overrides them.
func (im *importer) withDefaults(kind string) (all []entry) {
	var defaults, unused entry
	for _, e := range im.conf {
		if !e[0].is(kind) {
			continue
		}
		inherited := slicesx.Without(defaults, func(d setting) bool {
			return slices.ContainsFunc(e[1:], func(s setting) bool { return s.is(d.key) })
		})
		if e[0].value == "" {
			im.fail(e[0].errorf("%s has no value", kind))
		}
		if strings.EqualFold(e[0].value, "default") {
			defaults, unused = append(inherited, e[1:]...), append(unused, e[1:]...)
			continue
		}
		unused = slices.DeleteFunc(unused, func(s setting) bool { return slices.Contains(inherited, s) })
		all = append(all, slices.Concat(e[:1], inherited, e[1:]))
	}
	for _, s := range unused {
		im.reportIrrelevant(s, "no later line uses this default")
	}
	return all
}
