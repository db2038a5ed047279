package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/infer"
)

// addReadingFlags adds what a file of text does not say itself, by the names that @source has for it.
func addReadingFlags(c *cobra.Command) {
	c.Flags().String("encoding", "", "encoding of a file that is not UTF-8, such as windows-1252")
	c.Flags().StringArray("key", nil, "with the URI of a connector: a key of its @source, such as table=orders; may be repeated")
	c.Flags().String("secret", "", "with the URI of a connector: @FILE, a file with its credentials")
	c.Flags().Bool("hive-partitioning", false, "the names of folders, such as day=2024-05-01, give columns")
	c.Flags().String("delimiter", "", "separator of a CSV file that is not found out, such as ~ or space")
	c.Flags().String("member", "", "the file to read in a ZIP archive that has several, or a pattern such as *.csv")
	c.Flags().String("sheet", "", "the sheet of a workbook")
	c.Flags().String("element", "", "name of the XML elements that are rows")
	c.Flags().String("widths", "", "characters of each column in a file of fixed width, such as 10,4,8")
	for _, o := range compile.TableOptions {
		c.Flags().String(flagOf(o), "", o.Usage)
	}
	c.Flags().Lookup("parents").NoOptDefVal = "true"
}

func flagOf(o compile.TableOption) string { return strings.ReplaceAll(o.Key, "_", "-") }

// splitFlag cuts the value of a flag at the commas outside of brackets, so that decimal(38,2) stays whole.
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

// readingOf returns what the flags say of a file.
func readingOf(c *cobra.Command) (plan.Reading, error) {
	var r plan.Reading
	var err error
	if r.Encoding, err = c.Flags().GetString("encoding"); err != nil {
		return r, err
	}
	if r.Encoding != "" && !plaintext.KnownEncoding(r.Encoding) {
		return r, errs.E(errs.Invalid, c.Name(), "unknown encoding %q", r.Encoding).WithField("--encoding").
			WithHint("the encodings are %s", strings.Join(plaintext.Encodings(), ", "))
	}
	if r.Partitions, err = c.Flags().GetBool("hive-partitioning"); err != nil {
		return r, err
	}
	for _, o := range compile.TableOptions {
		if flag := c.Flags().Lookup(flagOf(o)); flag.Changed && !o.Set(&r.TableOptions, splitFlag(flag.Value.String())) {
			return r, errs.E(errs.Invalid, c.Name(), "%q is not valid", flag.Value).WithField("--"+flag.Name).WithHint("the flag takes: %s", o.Usage)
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
			return r, errs.E(errs.Invalid, c.Name(), "%q are no widths", widths).WithField("--widths").
				WithHint("write the number of characters of each column, such as 10,4,8")
		}
	}
	text, err := c.Flags().GetString("delimiter")
	if err != nil || text == "" {
		return r, err
	}
	sep, ok := compile.Delimiter(text)
	if !ok {
		return r, errs.E(errs.Invalid, c.Name(), "%q separates no fields", text).WithField("--delimiter").
			WithHint("write one character, or comma, semicolon, tab, pipe or space")
	}
	r.Delimiter = sep
	return r, nil
}

// credentialsOf returns what the flag --secret names for a connector.
func credentialsOf(c *cobra.Command) (string, error) {
	text, err := c.Flags().GetString("secret")
	if err != nil || text == "" {
		return "", err
	}
	file, ok := strings.CutPrefix(text, "@")
	if !ok || file == "" {
		return "", errs.E(errs.Invalid, c.Name(), "it is not @FILE").WithField("--secret").
			WithHint("write the credentials into a file; a command line is no place for them")
	}
	value, err := readSecretFile(file)
	if err != nil {
		return "", errs.E(errs.NotFound, c.Name(), "%w", err).WithField("--secret").WithHint("name a file of at most %d bytes", maxSecret)
	}
	return string(value), nil
}

// sourceWords are the keys that a @source without a contract needs for a file, each after a comma
// and a space. The rest is found out from the file.
func sourceWords(r *plan.Reading) string {
	return readingWords(&plan.Reading{
		Encoding: r.Encoding, Delimiter: r.Delimiter, Partitions: r.Partitions, Member: r.Member, Sheet: r.Sheet, Element: r.Element, Widths: r.Widths,
		TableOptions: r.TableOptions,
	})
}

// contractRemarks says what a @source with a contract has to know of a file: whole sentences, none for nothing.
func contractRemarks(t *infer.Table) (remarks []string) {
	how, left := t.ForContract()
	if words := readingWords(&how); words != "" {
		remarks = append(remarks, "Its @source needs"+strings.TrimPrefix(words, ",")+".")
	}
	if len(left) > 0 {
		remarks = append(remarks, fmt.Sprintf("Rows with %s for a missing number are rejected, because null= would take the same text in other columns away. A @source without @contract reads both.", strings.Join(left, ", ")))
	}
	return remarks
}

// readingWords are the keys of @source that a Reading stands for, each after a comma and a
// space.
func readingWords(r *plan.Reading) string {
	var b strings.Builder
	word := func(key, value string) {
		if value != "" {
			fmt.Fprintf(&b, ", %s=%q", key, value)
		}
	}
	if r.Form == "fixed" { // which no name tells of a .txt
		b.WriteString(", format=fixed")
	}
	if len(r.Widths) > 0 {
		fmt.Fprintf(&b, ", widths=%s", strings.ReplaceAll(fmt.Sprint(r.Widths), " ", ", "))
	}
	word("member", r.Member)
	word("sheet", r.Sheet)
	word("element", r.Element)
	word("delimiter", r.Delimiter)
	if r.NoHeader {
		b.WriteString(", header=false")
	}
	word("encoding", r.Encoding)
	if len(r.Null) > 0 {
		fmt.Fprintf(&b, ", null=[%s]", format.Quote(r.Null))
	}
	if len(r.Bytes) > 0 {
		fmt.Fprintf(&b, ", bytes=[%s]", format.Quote(r.Bytes))
	}
	word("decimal", r.Decimal)
	word("thousands", r.Thousands)
	word("compression", r.Compression)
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
