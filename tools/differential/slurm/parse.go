package slurm

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// row is a line, record or JSON object of an output.
type row struct {
	key    string // a job's token with its index and step, or another name
	fields map[string]string
}

// parser splits a normalized output into rows.
type parser func(text string) []row

var (
	jobPattern    = regexp.MustCompile(`(` + tokenPrefix + `\d{5}|` + foreignToken + `)(_\[[^\] |]*\]?|_\d+)?(\.\w+)?`)
	wordPattern   = regexp.MustCompile(`\s*\S+`)
	paddedPattern = regexp.MustCompile(`\S+\s*`)
	pairPattern   = regexp.MustCompile(`(?:^|\s)\s*([A-Z][A-Za-z_/:]*)=`)
)

func lines(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n")
}

// lineKey names a line after its first job. Other lines are told apart by their position.
func lineKey(line string) string { return cmp.Or(jobPattern.FindString(line), "line") }

func parseLines(text string) (rows []row) {
	for _, line := range lines(text) {
		rows = append(rows, row{lineKey(line), map[string]string{"text": line}})
	}
	return rows
}

func parseNothing(string) []row { return nil }

// parseCells splits lines at a separator. The last name takes the rest of the line.
func parseCells(names []string, separator string) parser {
	return func(text string) (rows []row) {
		for _, line := range lines(text) {
			r := row{lineKey(line), map[string]string{}}
			for i, cell := range strings.SplitN(line, separator, len(names)) {
				r.fields[names[i]] += cell
			}
			rows = append(rows, r)
		}
		return rows
	}
}

// parseTable cuts lines where the words of a heading end. names and ruler are the numbers of the lines that give the
// columns' names and ends.
func parseTable(names, ruler int) parser { return parseTableBy(wordPattern, names, ruler) }

// parseLeftAligned cuts lines where the words of the heading begin. The heading may follow a line with the date.
func parseLeftAligned(dated bool) parser {
	if dated {
		return parseTableBy(paddedPattern, 1, 1)
	}
	return parseTableBy(paddedPattern, 0, 0)
}

func parseTableBy(column *regexp.Regexp, names, ruler int) parser {
	return func(text string) (rows []row) {
		all := lines(text)
		if len(all) <= max(names, ruler) {
			return parseLines(text)
		}
		spans := column.FindAllStringIndex(all[ruler], -1)
		heading := cutCells(all[names], spans)
		rows = parseLines(strings.Join(all[:names], "\n"))
		for _, line := range all[names:] {
			r := row{lineKey(line), map[string]string{}}
			for i, cell := range cutCells(line, spans) {
				r.fields[strings.TrimSpace(heading[i])] += cell
			}
			rows = append(rows, r)
		}
		return rows
	}
}

// cutCells divides a line into cells as wide as the spans. A word that is too wide for its cell moves the later ones.
func cutCells(line string, spans [][]int) (cells []string) {
	for _, span := range spans[:max(len(spans)-1, 0)] {
		end := min(len(line), span[1]-span[0])
		for end < len(line) && line[end-1] != ' ' && line[end] != ' ' {
			end++
		}
		cells, line = append(cells, line[:end]), line[end:]
	}
	return append(cells, line)
}

// parseRecords parses the output of scontrol show. A value includes the white space after it, and one field lists the
// keys, so the layout is compared too.
func parseRecords(separator string) parser {
	return func(text string) (rows []row) {
		for _, record := range strings.SplitAfter(text, separator) {
			if record == "" {
				continue
			}
			matches := pairPattern.FindAllStringSubmatchIndex(record, -1)
			if len(matches) == 0 {
				rows = append(rows, parseLines(record)...)
				continue
			}
			r := row{fields: map[string]string{}}
			var keys []string
			body := strings.TrimRight(record, " \n")
			r.fields["end of record"] = record[len(body):]
			for i, m := range matches {
				end := len(body)
				if i+1 < len(matches) {
					end = matches[i+1][2]
				}
				keys = append(keys, record[m[2]:m[3]])
				r.fields[keys[i]] += record[m[1]:end]
			}
			r.key, r.fields[keyOrder] = recordKey(r.fields, keys[0]), strings.Join(keys, " ")
			rows = append(rows, r)
		}
		return rows
	}
}

// keyOrder is the field that lists the keys of a record.
const keyOrder = "order of keys"

func recordKey(fields map[string]string, first string) string {
	if array := strings.TrimSpace(fields["ArrayJobId"]); array != "" {
		return elementKey(array, strings.TrimSpace(fields["ArrayTaskId"]))
	}
	return strings.TrimSpace(fields[first])
}

func elementKey(array, indexes string) string {
	if strings.ContainsAny(indexes, ",-%") {
		indexes = "[" + indexes + "]"
	}
	return array + "_" + indexes
}

// parseEnvironment parses the output of env. srun's --label makes one row for each task.
func parseEnvironment(text string) (rows []row) {
	byTask := map[string]map[string]string{}
	for _, line := range lines(text) {
		task, rest, labelled := strings.Cut(line, ": ")
		if _, err := strconv.Atoi(strings.TrimSpace(task)); !labelled || err != nil {
			task, rest = "script", line
		}
		if byTask[task] == nil {
			byTask[task] = map[string]string{}
		}
		name, value, _ := strings.Cut(rest, "=")
		byTask[task][name] = value
	}
	for _, task := range slices.Sorted(maps.Keys(byTask)) {
		rows = append(rows, row{task, byTask[task]})
	}
	return rows
}

// bareToken matches a token that has replaced a JSON number.
var bareToken = regexp.MustCompile(`(?m)(": ?)(` + tokenPrefix + `\d{5}|` + foreignToken + `|` + elementToken + `)(,?)$`)

// parseJSON makes one row for each object in the list, and for each of its steps. Another row has the rest of the document.
func parseJSON(list string) parser {
	return func(text string) (rows []row) {
		var document map[string]any
		decoder := json.NewDecoder(bytes.NewBufferString(bareToken.ReplaceAllString(text, `$1"#$2"$3`)))
		decoder.UseNumber()
		if decoder.Decode(&document) != nil {
			return parseLines(text)
		}
		items, _ := document[list].([]any)
		delete(document, list)
		rows = append(rows, row{"document", flatten(document)})
		for _, item := range items {
			rows = append(rows, objectRows(item)...)
		}
		return rows
	}
}

func objectRows(item any) []row {
	object, _ := item.(map[string]any)
	steps, _ := object["steps"].([]any)
	if steps != nil {
		object["steps"] = []any{}
	}
	fields := flatten(object)
	rows := []row{{objectKey(fields), fields}}
	for _, step := range steps {
		fields := flatten(map[string]any{"steps": step})
		_, name, _ := strings.Cut(strings.Trim(fields["steps.step.id"], `"`), ".")
		rows = append(rows, row{rows[0].key + "." + name, fields})
	}
	return rows
}

func objectKey(fields map[string]string) string {
	text := func(names ...string) string {
		for _, name := range names {
			if value := strings.Trim(fields[name], `"#`); value != "" && value != "unset" {
				return value
			}
		}
		return ""
	}
	if array := text("array_job_id", "array.job_id"); array != "" && array != "0" {
		return elementKey(array, text("array_task_string", "array_task_id", "array.task_id", "array.task"))
	}
	return cmp.Or(text("job_id", "name"), text("partition.name")+" "+text("nodes.nodes"))
}

// flatten returns the leaves of a JSON value by their paths. Slurm's optional numbers, and lists of scalars, are leaves.
func flatten(value any) map[string]string {
	leaves := map[string]string{}
	var visit func(path string, value any)
	visit = func(path string, value any) {
		object, isObject := value.(map[string]any)
		list, isList := value.([]any)
		switch {
		case object["infinite"] == true:
			leaves[path] = "infinite"
		case object["set"] == false:
			leaves[path] = "unset"
		case object["set"] == true:
			leaves[path] = "#" + leafText(object["number"])
		case isObject && len(object) > 0:
			for name, member := range object {
				visit(strings.TrimPrefix(path+"."+name, "."), member)
			}
		case isList && slices.ContainsFunc(list, isComposite):
			for i, item := range list {
				visit(path+"."+itemName(i, item), item)
			}
		default:
			leaves[path] = leafText(value)
		}
	}
	visit("", value)
	return leaves
}

func isComposite(value any) bool {
	_, ok := value.(map[string]any)
	return ok
}

// itemName names a trackable resource after its type, and any other item after its position.
func itemName(position int, item any) string {
	object, _ := item.(map[string]any)
	if kind, ok := object["type"].(string); ok {
		return strings.TrimSuffix(fmt.Sprint(kind, "/", object["name"]), "/")
	}
	return strconv.Itoa(position)
}

func leafText(value any) string {
	switch v := value.(type) {
	case nil:
		return "null"
	case string:
		return `"` + v + `"`
	case []any:
		var items []string
		for _, item := range v {
			items = append(items, leafText(item))
		}
		return "[" + strings.Join(items, ",") + "]"
	case json.Number:
		return strings.TrimSuffix(v.String(), ".0")
	case map[string]any:
		return "{}"
	}
	return fmt.Sprint(value)
}

// parseColumns parses a table of sacct whose fields are known. Its second line shows the widths.
func parseColumns(names []string) parser {
	return func(text string) (rows []row) {
		all := lines(text)
		if len(all) < 2 {
			return parseLines(text)
		}
		spans := wordPattern.FindAllStringIndex(all[1], len(names))
		for _, line := range all {
			r := row{lineKey(line), map[string]string{}}
			for i, span := range spans {
				r.fields[names[i]] = line[min(len(line), span[0]):min(len(line), span[1])]
			}
			rows = append(rows, r)
		}
		return rows
	}
}

// keyedBy names each row after the values of some of its fields. The first row is the heading.
func keyedBy(parse parser, names ...string) parser {
	return func(text string) []row {
		rows := parse(text)
		for i := 1; i < len(rows); i++ {
			rows[i].key = ""
			for _, name := range names {
				rows[i].key += strings.TrimSpace(rows[i].fields[name]) + "|"
			}
		}
		return rows
	}
}
