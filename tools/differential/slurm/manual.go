package slurm

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// updateCommand stands for the keys of `scontrol update JobId=`, which are treated like options.
const updateCommand = "scontrol update"

func commands() []string {
	return []string{"sbatch", "srun", "salloc", "squeue", "sinfo", "sacct", "scancel", "scontrol"}
}

// manual holds what Slurm says about itself.
type manual struct {
	// letters maps each command and long option to the option's letter, which may be "".
	letters map[string]map[string]string
	// lists holds the words that the commands in listCommands print.
	lists map[string][]string
}

const (
	queueFields  = "squeue --helpFormat"
	queueLetters = "squeue --helpformat"
	stepFields   = "squeue --steps --helpFormat"
	stepLetters  = "squeue --steps --helpformat"
	queueStates  = "squeue --helpstate"
	nodeFields   = "sinfo --helpFormat"
	nodeLetters  = "sinfo --helpformat"
	nodeStates   = "sinfo --helpstate"
	sacctFields  = "sacct --helpformat"
	sacctStates  = "sacct --helpstate"
)

func listCommands() []string {
	return []string{queueFields, queueLetters, stepFields, stepLetters, queueStates, nodeFields, nodeLetters, nodeStates, sacctFields, sacctStates}
}

var (
	fontPattern   = regexp.MustCompile(`\\f[BIRP3]`)
	optionPattern = regexp.MustCompile(`(?m)^ {0,8}(?:-([a-zA-Z]) ?, *)?--([a-zA-Z][a-zA-Z0-9-]*)`)
	keyPattern    = regexp.MustCompile(`(?m)^([A-Za-z][A-Za-z-]*)\[?=`)
)

// readManual reads the manual pages below root, and the help of Slurm's commands.
func readManual(root string, slurm *shell) (*manual, error) {
	m := &manual{letters: map[string]map[string]string{}, lists: map[string][]string{}}
	for _, command := range commands() {
		page, pageErr := readPage(filepath.Join(root, "usr/share/man/man1", command+".1.gz"))
		help, helpErr := slurm.run(command + " --help")
		if err := errors.Join(pageErr, helpErr); err != nil {
			return nil, err
		}
		m.letters[command] = map[string]string{}
		for _, match := range optionPattern.FindAllStringSubmatch(help.stdout+"\n"+headings(page), -1) {
			m.letters[command][match[2]] = max(m.letters[command][match[2]], match[1])
		}
		if _, section, ok := strings.Cut(page, `"JOBS - SPECIFICATIONS FOR UPDATE COMMAND"`); ok {
			section, _, _ = strings.Cut(section, "\n.SH")
			m.letters[updateCommand] = map[string]string{}
			for _, match := range keyPattern.FindAllStringSubmatch(headings(section), -1) {
				m.letters[updateCommand][match[1]] = ""
			}
		}
	}
	for _, line := range listCommands() {
		out, err := slurm.run(line)
		if m.lists[line] = strings.Fields(out.stdout); err != nil || len(m.lists[line]) < 5 {
			return nil, fmt.Errorf("%s printed no list: %w", line, errors.Join(err, errors.New(out.stderr)))
		}
	}
	// Slurm accepts these without listing them, and many sites' manuals recommend them.
	m.lists[queueFields] = append(m.lists[queueFields], "gres", "tres-per-node", "tres")
	m.lists[queueLetters] = append(m.lists[queueLetters], "%b")
	m.lists[nodeStates] = slices.DeleteFunc(m.lists[nodeStates], func(state string) bool { return state == "?" }) // a gap in Slurm's table
	return m, m.checkCoverage()
}

func readPage(file string) (string, error) {
	f, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer f.Close()
	unpacked, err := gzip.NewReader(f)
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}
	text, err := io.ReadAll(unpacked)
	return strings.ReplaceAll(fontPattern.ReplaceAllString(string(text), ""), `\-`, "-"), err
}

// headings returns the first line of each tagged paragraph.
func headings(page string) (text string) {
	for _, paragraph := range strings.Split(page, "\n.TP\n")[1:] {
		line, _, _ := strings.Cut(paragraph, "\n")
		text += line + "\n"
	}
	return text
}

// checkCoverage returns an error for each option that the generator does not know.
func (m *manual) checkCoverage() (err error) {
	if len(m.letters[updateCommand]) == 0 {
		return errors.New("the manual page of scontrol has no keys for updating a job")
	}
	for _, command := range slices.Sorted(maps.Keys(m.letters)) {
		known := slices.Concat(slices.Collect(maps.Keys(optionValues(command))), Refused(command), Ignored(command), strings.Fields(helpOptions))
		var missing []string
		for _, name := range slices.Sorted(maps.Keys(m.letters[command])) {
			if !slices.Contains(known, name) {
				missing = append(missing, name)
			}
		}
		if len(missing) > 0 {
			err = errors.Join(err, fmt.Errorf("%s has options that are neither generated, refused nor ignored: %s", command, strings.Join(missing, " ")))
		}
	}
	return err
}

// among returns the names that the command has in Slurm.
func (m *manual) among(command string, names []string) []string {
	return slices.DeleteFunc(slices.Sorted(slices.Values(names)), func(name string) bool {
		_, ok := m.letters[command][name]
		return !ok
	})
}
