package job

import (
	"cmp"
	"path"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

// noIndex is what Slurm substitutes for %a in a job that is not an array.
const noIndex = "4294967294"

// OutputPattern returns the file name pattern of a job's standard output.
func OutputPattern(j *v1.Job) string {
	if j.GetArrayId() != 0 {
		return cmp.Or(j.GetSpec().GetOutput(), "slurm-%A_%a.out")
	}
	return cmp.Or(j.GetSpec().GetOutput(), "slurm-%j.out")
}

// Files returns the absolute paths of a job's standard input, output and error. A pattern whose value is not known
// yet stays in the path.
func Files(j *v1.Job) (stdin, stdout, stderr string) { return FilesOn(j, cmp.Or(j.GetNode(), "%N")) }

// FilesOn is like Files, but replaces %N with node.
func FilesOn(j *v1.Job, node string) (stdin, stdout, stderr string) {
	s := j.GetSpec()
	output := OutputPattern(j)
	id := strconv.FormatUint(j.GetId(), 10)
	values := map[byte]string{
		'j': id, 'J': id, 'A': strconv.FormatUint(cmp.Or(j.GetArrayId(), j.GetId()), 10), 'a': cmp.Or(j.GetIndexes(), noIndex),
		'x': s.GetName(), 'u': j.GetUser(), 'N': node, 'n': "0", 't': "0", 's': "batch",
	}
	if j.GetArrayId() != 0 && j.GetId() == j.GetArrayId() { // each element gets its own ID before it starts
		values['j'], values['J'] = "", ""
	}
	if strings.ContainsAny(j.GetIndexes(), ",-") {
		values['a'] = ""
	}
	resolve := func(pattern string) string {
		name := Expand(pattern, values)
		if path.IsAbs(name) {
			return name
		}
		return strings.TrimSuffix(s.GetWorkDir(), "/") + "/" + name
	}
	return resolve(cmp.Or(s.GetInput(), "/dev/null")), resolve(output), resolve(cmp.Or(s.GetError(), output))
}

// Expand expands a file name pattern of sbatch(1). A width, as in %4j, pads a number with zeros to at most 10
// digits. A letter that has no value is left unchanged. A pattern that contains a backslash is not expanded; only
// its backslashes are removed.
func Expand(pattern string, values map[byte]string) string {
	const digits = "0123456789"
	if strings.Contains(pattern, `\`) {
		return strings.ReplaceAll(pattern, `\`, "")
	}
	var out strings.Builder
	for {
		before, after, found := strings.Cut(pattern, "%")
		out.WriteString(before)
		if !found {
			return out.String()
		}
		rest := strings.TrimLeft(after, digits)
		if rest == "" || values[rest[0]] == "" {
			out.WriteByte('%')
			pattern = strings.TrimPrefix(after, "%")
			continue
		}
		value := values[rest[0]]
		if width, err := strconv.Atoi(after[:len(after)-len(rest)]); err == nil && strings.Trim(value, digits) == "" {
			out.WriteString(strings.Repeat("0", max(0, min(width, 10)-len(value))))
		}
		out.WriteString(value)
		pattern = rest[1:]
	}
}
