package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/runink/runink/internal/errs"
)

// addOutputFlag adds -o to a command that prints objects. extraFormats lists formats that only this command
// supports.
func addOutputFlag(c *cobra.Command, extraFormats ...string) {
	form := &outputFormat{value: "table", allowed: append([]string{"table", "json", "yaml"}, extraFormats...)}
	n := len(form.allowed) - 1
	c.Flags().VarP(form, "output", "o", strings.Join(form.allowed[:n], ", ")+" or "+form.allowed[n])
}

// withOutputFlag adds -o to c, and returns c.
func withOutputFlag(c *cobra.Command) *cobra.Command {
	addOutputFlag(c)
	return c
}

// outputForm returns the format that -o selects. The command must have that flag.
func outputForm(c command) string { return c.Flag("output").Value.String() }

// outputFormat is the value of -o. It is validated during flag parsing, so that a command never makes a change and
// then fails because it cannot print the result.
type outputFormat struct {
	value   string
	allowed []string
}

func (f *outputFormat) String() string { return f.value }
func (f *outputFormat) Type() string   { return "string" }

func (f *outputFormat) Set(s string) error {
	if !slices.Contains(f.allowed, s) {
		return errors.New("must be one of " + strings.Join(f.allowed, ", "))
	}
	f.value = s
	return nil
}

// emit prints m in the format selected by -o. The table function renders the human-readable format.
func emit(c command, m proto.Message, table func(w io.Writer)) error {
	return emitWith(c, table, func(form string) error {
		data, err := apiObject{m}.MarshalJSON()
		if err != nil {
			return errs.E(errs.Internal, c.CommandPath(), "%w", err)
		}
		return writeObject(c, form, data)
	})
}

// emitUsing is like emit for a table function that takes the message as an argument.
func emitUsing[M proto.Message](c command, m M, table func(io.Writer, M)) error {
	return emit(c, m, func(w io.Writer) { table(w, m) })
}

// emitf is like emit for a result whose human-readable format is one message.
func emitf(c command, m proto.Message, format string, args ...any) error {
	return emit(c, m, func(w io.Writer) { fmt.Fprintf(w, format, args...) })
}

// emitJSON is like emit for values that are not API messages.
func emitJSON(c command, v any, table func(w io.Writer)) error {
	return emitWith(c, table, func(form string) error { return writeJSON(c, form, v) })
}

// emitWith calls table or object, as -o selects.
func emitWith(c command, table func(w io.Writer), object func(form string) error) error {
	form, err := c.Flags().GetString("output")
	if err != nil {
		return err
	}
	if form != "table" {
		return object(form)
	}
	w := newTableWriter(c.OutOrStdout())
	table(w)
	return w.Flush()
}

// writeJSON writes any value as JSON or YAML. It does not escape < and >, which are common in pipeline conditions.
func writeJSON(c command, form string, v any) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return errs.E(errs.Internal, c.CommandPath(), "%w", err)
	}
	return writeObject(c, form, bytes.TrimSpace(b.Bytes()))
}

// writeObject writes encoded JSON in the given format, json or yaml.
func writeObject(c command, form string, data []byte) error {
	if form == "yaml" {
		var v any
		// Use the JSON decoder: a YAML parser would reject control characters that JSON allows unescaped.
		d := json.NewDecoder(bytes.NewReader(data))
		d.UseNumber()
		if err := d.Decode(&v); err != nil {
			return errs.E(errs.Internal, c.CommandPath(), "%w", err)
		}
		out, err := yaml.Marshal(plainNumbers(v))
		if err != nil {
			return errs.E(errs.Internal, c.CommandPath(), "%w", err)
		}
		_, err = c.OutOrStdout().Write(out)
		return err
	}
	// protojson deliberately varies its spacing between builds, so reformat it for stable output.
	var b bytes.Buffer
	if err := json.Indent(&b, data, "", "  "); err != nil {
		return errs.E(errs.Internal, c.CommandPath(), "%w", err)
	}
	b.WriteByte('\n')
	_, err := b.WriteTo(c.OutOrStdout())
	return err
}

// plainNumbers converts the numbers in decoded JSON to YAML scalars, preserving all of their digits.
func plainNumbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: v.String()}
	case []any:
		for i := range v {
			v[i] = plainNumbers(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = plainNumbers(v[key])
		}
	}
	return v
}

// formatTime formats a timestamp in the local time zone.
func formatTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Local().Format(time.DateTime)
}

// compactLine writes JSON as one compact line, regardless of the encoder's spacing.
func compactLine(w io.Writer, data []byte) error {
	var b bytes.Buffer
	if err := json.Compact(&b, data); err != nil {
		return errs.E(errs.Internal, "print", "%w", err)
	}
	b.WriteByte('\n')
	_, err := b.WriteTo(w)
	return err
}

// printFacts prints a row for each pair of label and value whose value is not empty.
func printFacts(w io.Writer, facts [][2]string) {
	for _, fact := range facts {
		optionalRow(w, fact[0], fact[1])
	}
}

// nextTable prints an empty line, which ends the previous table, and then the header of another.
func nextTable(w io.Writer, header ...any) {
	fmt.Fprintln(w)
	row(w, header...)
}

// optionalRow prints a label and its value, unless the value is empty.
func optionalRow(w io.Writer, label, value string) {
	if value != "" {
		row(w, label, value)
	}
}

// newTableWriter returns a writer that aligns the cells of rows when it is flushed.
func newTableWriter(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 8, 2, ' ', 0) }

// printf prints to the command's standard output.
func printf(c command, format string, args ...any) { fmt.Fprintf(c.OutOrStdout(), format, args...) }

// eprintf prints to the command's standard error.
func eprintf(c command, format string, args ...any) { fmt.Fprintf(c.ErrOrStderr(), format, args...) }

// printLine prints a line to the command's standard output.
func printLine(c command, args ...any) { fmt.Fprintln(c.OutOrStdout(), args...) }

// eprintLine prints a line to the command's standard error.
func eprintLine(c command, args ...any) { fmt.Fprintln(c.ErrOrStderr(), args...) }

// stderrLog returns a logger that writes to the command's standard error.
func stderrLog(c command) *slog.Logger { return slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil)) }
