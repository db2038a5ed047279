package admin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/configedit"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// request holds the arguments of sacctmgr that follow the entity.
type request struct {
	names    []string
	accounts []string // the accounts of users
	settings []string // KEY=VALUE
}

// change edits one entity in a configuration, and reports whether there was anything to do.
type change func(ctx context.Context, config *v1.Configuration, name string, r request) (bool, error)

// action is a verb for one kind of entity, with Slurm's messages.
type action struct {
	change           change
	heading, nothing string
}

var errDiscarded = errors.New("changes discarded")

func (c *Command) sacctmgrAction(verb, entity string) (action, error) {
	const added, modified, deleted = "Nothing new added.", "Nothing modified", "Nothing deleted"
	var add, modify, remove action
	switch {
	case abbreviates(entity, "accounts", "acct"):
		add = action{c.addAccount, "Adding Account(s)", added}
		modify = action{c.modifyAccount, "Modified account associations...", modified}
		remove = action{c.deleteAccount, "Deleting accounts...", deleted}
	case abbreviates(entity, "users"):
		add = action{c.addUser, "Adding User(s)", added}
		modify = action{c.modifyUser, "Modified users...", modified}
		remove = action{c.deleteUser, "Deleting users...", deleted}
	case abbreviates(entity, "qos"):
		add = action{c.addQOS, "Adding QOS(s)", added}
		modify = action{c.modifyQOS, "Modified qos...", modified}
		remove = action{deleteQOS, "Deleting QOS(s)...", deleted}
	default:
		return action{}, cmdline.Unsupported(fmt.Sprintf("sacctmgr %s %.40s", verb, entity)).WithHint("use account, user or qos")
	}
	switch {
	case abbreviates(verb, "add", "create"):
		return add, nil
	case abbreviates(verb, "modify", "update"):
		return modify, nil
	}
	return remove, nil
}

func (c *Command) sacctmgr(ctx context.Context, args []string) error {
	if len(args) < 2 {
		return cmdline.Invalid("too few arguments for keyword:%s", args[0])
	}
	verb, entity := args[0], args[1]
	act, err := c.sacctmgrAction(verb, entity)
	if err != nil {
		return err
	}
	r, err := c.parseRequest(args[2:], abbreviates(verb, "add", "create"), abbreviates(entity, "users"))
	if err != nil {
		return err
	}
	if abbreviates(verb, "modify", "update") == (len(r.settings) == 0) && !abbreviates(verb, "add", "create") {
		return cmdline.Invalid("modify needs the keyword set and settings, and delete takes none")
	}
	var changed []string
	isConfirmed := c.Immediate
	sections := []string{"herds", "site.accounts", "site.users", "site.qos", "site.budgets"}
	_, err = configedit.Edit(ctx, c.api, sections, func(config *v1.Configuration) (err error) {
		if changed, err = act.applyTo(ctx, config, r); err != nil || len(changed) == 0 || isConfirmed {
			return err
		}
		isConfirmed = true
		return c.confirm(act.heading, changed)
	})
	switch {
	case errors.Is(err, errDiscarded):
		fmt.Fprintln(c.Stdout, " Changes Discarded")
		return nil
	case err != nil:
		return err
	case len(changed) == 0:
		fmt.Fprintln(c.Stdout, " "+act.nothing)
		return cmdline.ExitCode(1)
	case c.Immediate:
		c.printf("%s", summary(act.heading, changed))
	}
	return nil
}

func (a action) applyTo(ctx context.Context, config *v1.Configuration, r request) (changed []string, err error) {
	for _, name := range r.names {
		isChanged, err := a.change(ctx, config, name, r)
		if err != nil {
			return nil, err
		}
		if isChanged {
			changed = append(changed, name)
		}
	}
	return changed, nil
}

func summary(heading string, names []string) string {
	return " " + heading + "\n  " + strings.Join(names, "\n  ") + "\n"
}

func (c *Command) confirm(heading string, names []string) error {
	fmt.Fprint(c.Stdout, summary(heading, names), "Would you like to commit changes?\n(N/y): ")
	if err := c.Stdout.Flush(); err != nil {
		return err
	}
	answer, err := bufio.NewReader(c.Stdin).ReadString('\n')
	if err != nil && err != io.EOF {
		return err
	}
	if !abbreviates(strings.TrimSpace(answer), "yes") {
		return errDiscarded
	}
	return nil
}

// parseRequest separates the conditions from the settings. An addition has no keyword between them.
func (c *Command) parseRequest(args []string, isAddition, isUser bool) (r request, err error) {
	inSettings := false
	for _, arg := range args {
		a, isAssignment := parseAssignment(arg)
		switch {
		case strings.EqualFold(arg, "where") || strings.EqualFold(arg, "set"):
			inSettings = strings.EqualFold(arg, "set")
		case inSettings:
			r.settings = append(r.settings, arg)
		case !isAssignment:
			r.names = append(r.names, notation.SplitList(arg)...)
		case isUser && abbreviates(a.key, "accounts", "acct"):
			r.accounts = append(r.accounts, notation.SplitList(a.value)...)
		case abbreviates(a.key, "names") || isUser && abbreviates(a.key, "users") || !isUser && abbreviates(a.key, "accounts"):
			r.names = append(r.names, notation.SplitList(a.value)...)
		case abbreviates(a.key, "clusters"):
			if !slices.Contains(notation.SplitList(a.value), c.HostCluster) {
				return r, cmdline.Invalid("This cluster '%.80s' doesn't exist.", a.value).WithHint("omit it, or use %s", c.HostCluster)
			}
		case isAddition:
			r.settings = append(r.settings, arg)
		default:
			return r, cmdline.Unsupported(fmt.Sprintf("the condition %.80s", arg)).WithHint("select by name, and put settings after the keyword set")
		}
	}
	if len(r.names) == 0 {
		return r, cmdline.Invalid("a name is required").WithHint("for example: sacctmgr modify user ada set MaxJobs=10")
	}
	return r, nil
}

// ignored returns the setter for a description that Runink does not store.
func (c *Command) ignored(a assignment) error {
	c.Notice("ignoring %s: Runink does not store it", a.key)
	return nil
}
