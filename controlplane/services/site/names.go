package site

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// A herd can have another name in the Slurm commands, such as chem_lab. The cluster stores only herd names. Requests
// are translated by HerdNamed when they arrive, and the commands translate responses with AccountNames.

// accountsWithNames returns the accounts that have AccountNames. It decodes no others, because listings call it.
func accountsWithNames(r barn.Reader) (all []*v1.JobAccount, err error) {
	r.Range(string(accounts), func(key string, v barn.Value) bool {
		if !bytes.Contains(v.Data, []byte(`"names":`)) {
			return true
		}
		var a *v1.JobAccount
		if a, _, err = barn.Get[*v1.JobAccount](r, key); a.GetNames() != nil {
			all = append(all, a)
		}
		return err == nil
	})
	return all, err
}

// AccountNames returns the Slurm names of the herds that have one.
func AccountNames(r barn.Reader) (map[string]string, error) {
	all, err := accountsWithNames(r)
	names := map[string]string{}
	for _, a := range all {
		if a.Names.Slurm != "" {
			names[a.Name] = a.Names.Slurm
		}
	}
	return names, err
}

// AccountName returns the name of a herd in the Slurm commands.
func AccountName(r barn.Reader, herd string) (string, error) {
	a, err := Account(r, herd)
	return cmp.Or(a.GetNames().GetSlurm(), herd), err
}

// HerdNamed returns the one of herds that an account name stands for, or the name itself if there is none. Like
// Slurm, it ignores case.
func HerdNamed(r barn.Reader, herds []string, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	found := name
	for _, herd := range herds {
		slurmName, err := AccountName(r, herd)
		if err != nil || strings.EqualFold(slurmName, name) {
			return herd, err
		}
		if strings.EqualFold(herd, name) {
			found = herd
		}
	}
	return found, nil
}

// completeAccountNames fills in the names of an account if the request omits them.
func completeAccountNames(tx *barn.Tx, a *v1.JobAccount) error {
	if err := keepIfOmitted(tx, accounts, a.Name, &a.Names, (*v1.JobAccount).GetNames); err != nil || a.Names == nil {
		return err
	}
	tx.Audit(map[string]string{"names of " + a.Name: fmt.Sprintf("Slurm %q, groups %v", a.Names.Slurm, a.Names.Groups)})
	return nil
}

// checkAccountNames returns an error if a Slurm name in stored, which have just been stored, stands for two herds.
func checkAccountNames(r barn.Reader, stored []*v1.JobAccount) error {
	if len(stored) == 0 {
		return nil
	}
	all, err := accountsWithNames(r)
	herds := map[string]string{}
	for _, a := range all {
		name := strings.ToLower(a.Names.Slurm)
		if other := herds[name]; other != "" && name != "" {
			return errs.E(errs.Exists, "put account "+a.Name, "herds %s and %s would both have the Slurm name %s", other, a.Name, name).
				WithField("names.slurm").WithHint("choose another name")
		}
		herds[name] = a.Name
	}
	return err
}
