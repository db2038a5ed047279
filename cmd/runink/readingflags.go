package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/infer"
)

// addReadingFlags adds the flags for read options that cannot be detected from the file. They have the same names as
// the @source keys.
func addReadingFlags(c *cobra.Command) {
	c.Flags().String("encoding", "", "file encoding if not UTF-8, such as windows-1252")
	c.Flags().StringArray("key", nil, "@source key for a connector URI, such as table=orders (repeatable)")
	c.Flags().String("secret", "", "credentials for a connector URI, as @FILE")
	c.Flags().Bool("hive-partitioning", false, "derive columns from directory names such as day=2024-05-01")
	c.Flags().String("delimiter", "", "CSV delimiter if it is not detected, such as ~ or space")
	c.Flags().String("member", "", "file to read from a ZIP archive, or a pattern such as *.csv")
	c.Flags().String("sheet", "", "workbook sheet to read")
	c.Flags().String("element", "", "name of the XML element that represents a row")
	c.Flags().String("widths", "", "column widths of a fixed-width file, in characters, such as 10,4,8")
	for _, o := range compile.TableOptions {
		c.Flags().String(flagNameOf(o), "", o.Usage)
	}
	c.Flags().Lookup("parents").NoOptDefVal = "true"
}

func flagNameOf(o compile.TableOption) string { return strings.ReplaceAll(o.Key, "_", "-") }

// splitFlag splits a flag value at the commas outside parentheses, so that decimal(38,2) stays intact.
func splitFlag(value string) (parts []string) {
	depth, from := 0, 0
	for i, c := range value {
		switch {
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == ',' && depth == 0:
			parts, from = append(parts, value[from:i]), i+1
		}
	}
	return append(parts, value[from:])
}

// readOptionsFromFlags returns the read options given by the flags.
func readOptionsFromFlags(c *cobra.Command) (plan.ReadOptions, error) {
	var r plan.ReadOptions
	var err error
	if r.Encoding, err = c.Flags().GetString("encoding"); err != nil {
		return r, err
	}
	if r.Encoding != "" && !plaintext.KnownEncoding(r.Encoding) {
		return r, errs.E(errs.Invalid, c.Name(), "unknown encoding %q", r.Encoding).WithField("--encoding").
			WithHint("supported encodings: %s", strings.Join(plaintext.Encodings(), ", "))
	}
	if r.Partitions, err = c.Flags().GetBool("hive-partitioning"); err != nil {
		return r, err
	}
	for _, o := range compile.TableOptions {
		if flag := c.Flags().Lookup(flagNameOf(o)); flag.Changed && !o.Set(&r.TableOptions, splitFlag(flag.Value.String())) {
			return r, errs.E(errs.Invalid, c.Name(), "invalid value %q", flag.Value).WithField("--"+flag.Name).WithHint("expected: %s", o.Usage)
		}
	}
	var widths string
	for flag, to := range map[string]*string{"member": &r.Member, "sheet": &r.Sheet, "element": &r.Element, "widths": &widths} {
		if *to, err = c.Flags().GetString(flag); err != nil {
			return r, err
		}
	}
	if widths != "" {
		var ok bool
		if r.Widths, ok = compile.Widths(strings.Split(widths, ",")); !ok {
			return r, errs.E(errs.Invalid, c.Name(), "invalid widths %q", widths).WithField("--widths").
				WithHint("specify each column's width in characters, such as 10,4,8")
		}
	}
	text, err := c.Flags().GetString("delimiter")
	if err != nil || text == "" {
		return r, err
	}
	sep, ok := compile.Delimiter(text)
	if !ok {
		return r, errs.E(errs.Invalid, c.Name(), "invalid delimiter %q", text).WithField("--delimiter").
			WithHint("use a single character, or comma, semicolon, tab, pipe or space")
	}
	r.Delimiter = sep
	return r, nil
}

// credentialsFromFlag reads a connector's credentials from the file given with --secret.
func credentialsFromFlag(c *cobra.Command) (string, error) {
	text, err := c.Flags().GetString("secret")
	if err != nil || text == "" {
		return "", err
	}
	file, ok := strings.CutPrefix(text, "@")
	if !ok || file == "" {
		return "", errs.E(errs.Invalid, c.Name(), "expected @FILE").WithField("--secret").
			WithHint("put the credentials in a file, because the command line is visible to other users")
	}
	value, err := clibase.ReadSecretFile(file)
	if err != nil {
		return "", errs.E(errs.NotFound, c.Name(), "%w", err).WithField("--secret").WithHint("specify a file of at most %d bytes", clibase.MaxSecret)
	}
	return string(value), nil
}

// sourceOptions formats the keys that a @source needs to read a file without a contract. Each key is preceded by a
// comma and a space. Options that the source detects from the file are left out.
func sourceOptions(r *plan.ReadOptions) string {
	return formatReadOptions(&plan.ReadOptions{
		Encoding: r.Encoding, Delimiter: r.Delimiter, Partitions: r.Partitions, Member: r.Member, Sheet: r.Sheet, Element: r.Element, Widths: r.Widths,
		TableOptions: r.TableOptions,
	})
}

// contractRemarks returns notes, as complete sentences, on how to read the file with a contract. The result may be
// empty.
func contractRemarks(t *infer.Table) (remarks []string) {
	readOptions, omittedNulls := t.ForContract()
	if options := formatReadOptions(&readOptions); options != "" {
		remarks = append(remarks, "Its @source needs"+strings.TrimPrefix(options, ",")+".")
	}
	if len(omittedNulls) > 0 {
		remarks = append(remarks, fmt.Sprintf("Rows that use %s for a missing number are rejected, because null= would also turn the same text "+
			"into null in other columns. A @source without @contract reads both correctly.", strings.Join(omittedNulls, ", ")))
	}
	if names := bytesReadAsText(t.Fields); len(names) > 0 {
		remarks = append(remarks, fmt.Sprintf("The bytes in %s are read as text, because their first values are valid UTF-8. "+
			"If they are not text, replace %s with %s in the stored type.", format.Quote(names), plan.Binary, plan.Bytes))
	}
	return remarks
}

func bytesReadAsText(fields []plan.Field) (names []string) {
	for _, f := range fields {
		stored := f.Stored
		f.ReadAsBytes()
		if f.Stored != stored {
			names = append(names, f.Name)
		}
	}
	return names
}

// formatReadOptions formats r as @source keys, each preceded by ", ".
func formatReadOptions(r *plan.ReadOptions) string {
	var b strings.Builder
	writeOption := func(key, value string) {
		if value != "" {
			fmt.Fprintf(&b, ", %s=%q", key, value)
		}
	}
	if r.SourceFormat == "fixed" { // cannot be inferred from a .txt extension
		b.WriteString(", format=fixed")
	}
	if len(r.Widths) > 0 {
		fmt.Fprintf(&b, ", widths=%s", strings.ReplaceAll(fmt.Sprint(r.Widths), " ", ", "))
	}
	writeOption("member", r.Member)
	writeOption("sheet", r.Sheet)
	writeOption("element", r.Element)
	writeOption("delimiter", r.Delimiter)
	if r.NoHeader {
		b.WriteString(", header=false")
	}
	writeOption("encoding", r.Encoding)
	if len(r.Null) > 0 {
		fmt.Fprintf(&b, ", null=[%s]", format.Quote(r.Null))
	}
	if len(r.Bytes) > 0 {
		fmt.Fprintf(&b, ", bytes=[%s]", format.Quote(r.Bytes))
	}
	writeOption("decimal", r.Decimal)
	writeOption("thousands", r.Thousands)
	writeOption("compression", r.Compression)
	if r.Partitions {
		b.WriteString(", hive_partitioning=true")
	}
	for _, o := range compile.TableOptions {
		if text := o.Text(&r.TableOptions); text != "" {
			fmt.Fprintf(&b, ", %s=%s", o.Key, text)
		}
	}
	return b.String()
}
