package main

import (
	"fmt"
	"os"
	"strings"
	"time"
)

// costsFile lets a fresh clone fit tasks into its budget. It is checked in.
const costsFile = "tools/testall/costs.txt"

const costsHeader = "# Each task's share of the elapsed time, on two CPUs of slowness 1. `bin/testall -write-costs` updates this file.\n"

// linkCost is the estimated cost of building a package's tests, once its dependencies are compiled.
const linkCost = 2 * time.Second

// costs holds the measured cost of each task, by name, on a machine of slowness 1.
type costs map[string]time.Duration

func (c costs) of(k task) time.Duration {
	if cost, ok := c[k.name()]; ok {
		return cost
	}
	return linkCost + time.Duration(len(k.tests))*partNamed(k.part).perTest
}

func readCosts(file string) (costs, error) {
	c := costs{}
	err := readTable(file, func(columns []string) error {
		if len(columns) != 3 {
			return fmt.Errorf("found %d columns instead of 3", len(columns))
		}
		cost, err := time.ParseDuration(columns[2])
		if err != nil {
			return err
		}
		c[columns[0]+" "+columns[1]] = cost
		return nil
	})
	return c, err
}

// write stores the entries for tasks, which drops the entries of deleted tests.
func (c costs) write(file string, tasks []task) error {
	var text strings.Builder
	for _, k := range tasks {
		if cost, ok := c[k.name()]; ok {
			fmt.Fprintln(&text, k.name(), cost)
		}
	}
	return os.WriteFile(file, []byte(costsHeader+text.String()), 0o644)
}
