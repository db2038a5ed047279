// Licences fails if a module linked into bin/runink or the engines has no licence file, or has a licence that is not
// accepted. The accepted licences are Apache-2.0, MIT, BSD, ISC, MPL-2.0 and public-domain equivalents.
//
//	go run ./tools/licences          # check
//	go run ./tools/licences -list    # also print each module, version and licence
//	go run ./tools/licences -texts   # print the licence texts that must ship with the binaries
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// accepted identifies each accepted licence by a sentence that is unique to its text. Order matters: the first match
// wins.
var accepted = []struct{ name, sentence string }{
	{"Apache-2.0", "apache license version 2.0"},
	{"Apache-2.0", "licensed under the apache license, version 2.0"},
	{"MPL-2.0", "mozilla public license version 2.0"},
	{"MPL-2.0", "mozilla public license, version 2.0"},
	{"MIT", "permission is hereby granted, free of charge, to any person obtaining a copy"},
	{"BSD", "redistribution and use in source and binary forms"},
	{"ISC", "permission to use, copy, modify, and/or distribute this software for any purpose"},
	{"ISC", "permission to use, copy, modify, and distribute this software for any purpose"},
	{"Unlicense", "this is free and unencumbered software released into the public domain"},
}

func main() {
	o, fs := flags(flag.ExitOnError)
	err := fs.Parse(os.Args[1:])
	if err == nil { // always true, because ExitOnError exits on a parse error
		err = run(*o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "licences:", err)
		os.Exit(1)
	}
}

// flags defines the command's flags.
func flags(onError flag.ErrorHandling) (o *options, fs *flag.FlagSet) {
	o, fs = &options{}, flag.NewFlagSet("licences", onError)
	fs.BoolVar(&o.list, "list", false, "print every module and its licence")
	fs.BoolVar(&o.texts, "texts", false, "print all licence texts, for inclusion in a binary package")
	fs.Usage = func() {
		fmt.Fprint(fs.Output(), "usage: licences [flags]\n\nFails if a linked module does not have an accepted licence.\n  licences -list\n\n")
		fs.PrintDefaults()
	}
	return o, fs
}

type options struct{ list, texts bool }

type module struct {
	Path, Version, Dir string
	Main               bool
}

func run(o options) error {
	mods, err := linkedModules()
	if err != nil {
		return err
	}
	var violations []string
	for _, m := range mods {
		name, err := detectLicence(m.Dir)
		if err != nil {
			violations = append(violations, fmt.Sprintf("%s %s: %v", m.Path, m.Version, err))
			continue
		}
		if o.list {
			fmt.Printf("%-60s %-40s %s\n", m.Path, m.Version, name)
		}
	}
	if len(violations) > 0 {
		return errors.New("not accepted:\n  " + strings.Join(violations, "\n  "))
	}
	if o.texts {
		return printTexts(os.Stdout, mods)
	}
	fmt.Printf("%d linked modules, all under accepted licences\n", len(mods))
	return nil
}

// linkedModules returns the modules that are linked into our binaries.
func linkedModules() ([]module, error) {
	cmd := exec.Command("go", "list", "-deps", "-json=Module", "./cmd/...")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	seen := map[string]module{}
	dec := json.NewDecoder(bytes.NewReader(out))
	for {
		var p struct{ Module *module }
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		if p.Module == nil || p.Module.Main {
			continue
		}
		seen[p.Module.Path] = *p.Module
	}
	mods := make([]module, 0, len(seen))
	for _, m := range seen {
		mods = append(mods, m)
	}
	slices.SortFunc(mods, func(a, b module) int { return strings.Compare(a.Path, b.Path) })
	return mods, nil
}

func detectLicence(dir string) (string, error) {
	files, err := filesWithPrefix(dir, licenceNames)
	if err != nil {
		return "", err
	}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			return "", err
		}
		var words []string
		for line := range strings.Lines(string(b)) { // the text may be quoted with ">", as in email
			words = append(words, strings.Fields(strings.TrimPrefix(line, ">"))...)
		}
		text := strings.ToLower(strings.Join(words, " "))
		for _, a := range accepted {
			if strings.Contains(text, a.sentence) {
				return a.name, nil
			}
		}
	}
	if len(files) > 0 {
		return "", errors.New("its licence is not accepted")
	}
	return "", errors.New("it has no licence file")
}
