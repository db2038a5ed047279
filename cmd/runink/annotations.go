package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan/rule"
)

func newAnnotationsCmd() *cobra.Command {
	var selection annotationFlags
	var limit int
	req := &v1.ListAnnotationsRequest{}
	c := &cobra.Command{
		Use: "annotations", Short: "Show what models, steps and people said about data", Args: cobra.NoArgs,
		Long: `Annotations lists the annotations of datasets, columns, records and runs, those of the newest run first.
A label that a model made is model-labelled, and names the model, the prompt and the confidence.`,
		Example: "  runink annotations --run 1hkz3v0c8q2m4x7a\n  runink annotations --type classification --confidence-below 0.7 --since 24h -o json",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) (err error) {
			if req.Filter, err = selection.filter(c); err != nil {
				return err
			}
			if err := splitDataset(c, req.Filter.AnnotatedDataRef, &req.Herd); err != nil {
				return err
			}
			if limit < 0 {
				return badUsage(c, "--limit %d is negative", limit)
			}
			all := &v1.ListAnnotationsResponse{NextPageToken: req.PageToken}
			for more := true; more; more = all.NextPageToken != "" && len(all.Annotations) != limit {
				if req.PageSize, req.PageToken = 1000, all.NextPageToken; limit > 0 {
					req.PageSize = int32(min(1000, limit-len(all.Annotations)))
				}
				page, err := v1.NewAnnotationServiceClient(api).List(c.Context(), req)
				if err != nil {
					return err
				}
				all.Annotations, all.NextPageToken = append(all.Annotations, page.Annotations...), page.NextPageToken
			}
			if all.NextPageToken != "" {
				defer fmt.Fprintf(c.ErrOrStderr(), "There are more annotations. Add --after %s for the next ones, or --limit 0 for all.\n", all.NextPageToken)
			}
			return emit(c, all, func(w io.Writer) { printAnnotations(w, all.Annotations) })
		}),
	}
	addClientFlags(c)
	selection.add(c)
	c.Flags().StringVar(&req.Herd, "herd", "", "of this herd only")
	c.Flags().IntVar(&limit, "limit", 100, "show at most this many; 0 shows all")
	c.Flags().StringVar(&req.PageToken, "after", "", "begin behind the annotation with this id")
	addOutputFlag(c)
	c.AddCommand(newAnnotationsAddCmd(), newAnnotationsDeleteCmd(), newAnnotationsStoreCmd())
	return c
}

// shownDigits is how much of a prompt's digest the table has.
const shownDigits = 12

func printAnnotations(w io.Writer, all []*v1.Annotation) {
	row(w, "ID", "ABOUT", "TYPE", "VALUE", "BY", "CONFIDENCE", "PROMPT", "TIME", "RUN")
	for _, a := range all {
		ref, by, confidence := a.GetAnnotatedDataRef(), cmp.Or(a.Author, "step "+a.Step), ""
		if a.SourceModel != "" {
			by = a.SourceModel + " (model-labelled)"
		}
		if a.ConfidenceScore != nil {
			confidence = strconv.FormatFloat(*a.ConfidenceScore, 'f', 3, 64) + " (" + a.ConfidenceOrigin + ")"
		}
		about := strings.Join(strings.Fields(cmp.Or(ref.GetDataset(), "the run")+" "+ref.GetRecord()+" "+ref.GetColumn()), " ")
		row(w, a.Id, about, a.AnnotationType, a.AnnotationValue, by, confidence, fmt.Sprintf("%.*s", len("sha256:")+shownDigits, a.PromptReference), when(a.Timestamp), a.Run)
	}
}

// addDataFlags adds the flags that name the data which an annotation is about.
func addDataFlags(c *cobra.Command, ref *v1.AnnotatedData) {
	c.Flags().StringVar(&ref.Dataset, "dataset", "", "about the dataset with this URI, or HERD/URI as the catalog names it")
	c.Flags().StringVar(&ref.Column, "column", "", "about this column")
	c.Flags().StringVar(&ref.Record, "record", "", "about the record with this key, such as id=17")
}

// splitDataset takes the herd off a dataset that is named as in the catalog, because an annotation has only the URI.
func splitDataset(c *cobra.Command, ref *v1.AnnotatedData, herd *string) error {
	named, uri, _ := strings.Cut(ref.Dataset, "/")
	switch {
	case strings.Contains(named, ":") || !strings.Contains(uri, "://"):
		return nil
	case *herd != "" && *herd != named:
		return badUsage(c, "--dataset is of herd %s, and --herd names %s", named, *herd)
	}
	*herd, ref.Dataset = named, uri
	return nil
}

// annotationFlags are the flags that select annotations.
type annotationFlags struct {
	given        v1.AnnotationFilter
	since, until string
	least, below float64
}

func (a *annotationFlags) add(c *cobra.Command) {
	f := c.Flags()
	a.given.AnnotatedDataRef = &v1.AnnotatedData{}
	addDataFlags(c, a.given.AnnotatedDataRef)
	f.StringVar(&a.given.AnnotatedDataRef.Kind, "kind", "", "about this kind of thing: dataset, column, record or run")
	f.StringVar(&a.given.Id, "id", "", "the annotation with this id")
	f.StringVar(&a.given.Run, "run", "", "made by this run, or about it")
	f.StringVar(&a.given.AnnotationType, "type", "", "of this type")
	f.StringVar(&a.given.SourceModel, "model", "", "made by this PROVIDER:MODEL")
	f.StringVar(&a.given.PromptReference, "prompt", "", "made with the prompt that has this whole digest")
	f.StringVar(&a.since, "since", "", "made since this date or time, or in the last DURATION")
	f.StringVar(&a.until, "until", "", "made before this date or time, or more than DURATION ago")
	f.Float64Var(&a.least, "confidence-min", 0, "with at least this confidence")
	f.Float64Var(&a.below, "confidence-below", 0, "with a confidence below this one")
}

func (a *annotationFlags) filter(c *cobra.Command) (_ *v1.AnnotationFilter, err error) {
	if p := a.given.PromptReference; strings.HasPrefix(p, "sha256:") && len(p) == len("sha256:")+shownDigits {
		return nil, errs.E(errs.Invalid, c.CommandPath(), "%s is only the beginning of a digest", p).WithField("--prompt").
			WithHint("`runink annotations -o json` shows the whole digest as prompt_reference")
	}
	if c.Flags().Changed("confidence-min") {
		a.given.MinConfidence = &a.least
	}
	if c.Flags().Changed("confidence-below") {
		a.given.BelowConfidence = &a.below
	}
	if a.given.Since, err = pointInTime(c, "--since", a.since); err == nil {
		a.given.Until, err = pointInTime(c, "--until", a.until)
	}
	return &a.given, err
}

func pointInTime(c *cobra.Command, flag, text string) (*timestamppb.Timestamp, error) {
	if text == "" {
		return nil, nil
	}
	if d, err := rule.Duration(text); err == nil {
		return timestamppb.New(time.Now().Add(-d)), nil
	}
	for _, layout := range []string{time.RFC3339, time.DateTime, time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return timestamppb.New(t), nil
		}
	}
	return nil, errs.E(errs.Invalid, c.CommandPath(), "%q is no date, time or duration", text).WithField(flag).WithHint("write 2024-05-01, 2024-05-01T08:00:00Z, 24h or 7d")
}

func newAnnotationsAddCmd() *cobra.Command {
	ref := &v1.AnnotatedData{}
	a := &v1.Annotation{AnnotatedDataRef: ref}
	req := &v1.AddAnnotationsRequest{Annotations: []*v1.Annotation{a}}
	var confidence float64
	var isJSON bool
	c := &cobra.Command{
		Use: "add VALUE", Short: "Annotate a dataset, column, record or run", Args: exactArgs(1, "one VALUE"),
		Example: `  runink annotations add 'prices are in cents' --herd analytics --dataset file://sales.csv --column price
  runink annotations add billing --herd analytics --type review --dataset file://tickets.csv --record id=17`,
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if err := splitDataset(c, ref, &req.Herd); err != nil {
				return err
			}
			switch {
			case ref.Record != "":
				ref.Kind = "record"
			case ref.Column != "":
				ref.Kind = "column"
			case ref.Dataset != "":
				ref.Kind = "dataset"
			case req.Run != "":
				ref.Kind = "run"
			default:
				return badUsage(c, "name what the annotation is about, with --dataset or --run")
			}
			if a.AnnotationValue = args[0]; !isJSON {
				text, err := json.Marshal(args[0])
				if err != nil {
					return err
				}
				a.AnnotationValue = string(text)
			}
			if c.Flags().Changed("confidence") {
				a.ConfidenceScore = &confidence
			}
			resp, err := v1.NewAnnotationServiceClient(api).Add(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) { fmt.Fprintf(w, "added annotation %s\n", resp.Ids[0]) })
		}),
	}
	addDataFlags(c, ref)
	addHerdFlag(c, &req.Herd)
	f := c.Flags()
	f.StringVar(&req.Run, "run", "", "about this run, or belonging to it")
	f.StringVar(&a.AnnotationType, "type", "note", "the annotation's type")
	f.StringVar(&a.SourceModel, "model", "", "the PROVIDER:MODEL that made it, if a model did")
	f.Float64Var(&confidence, "confidence", 0, "how sure it is, from 0 to 1")
	f.BoolVar(&isJSON, "json", false, "VALUE is JSON, not text")
	addOutputFlag(c)
	return c
}

// addHerdFlag adds the flag --herd to a command that needs it.
func addHerdFlag(c *cobra.Command, herd *string) {
	c.Flags().StringVar(herd, "herd", "", "the herd whose data it is (required)")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if *herd == "" {
			return badUsage(c, "name the herd with --herd")
		}
		return nil
	}
}

func newAnnotationsDeleteCmd() *cobra.Command {
	var selection annotationFlags
	req := &v1.DeleteAnnotationsRequest{}
	c := &cobra.Command{
		Use: "delete", Short: "Delete the annotations that the flags select", Args: cobra.NoArgs,
		Example: "  runink annotations delete --herd analytics --run 1hkz3v0c8q2m4x7a",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, _ []string) (err error) {
			if req.Filter, err = selection.filter(c); err != nil {
				return err
			}
			if err := splitDataset(c, req.Filter.AnnotatedDataRef, &req.Herd); err != nil {
				return err
			}
			resp, err := v1.NewAnnotationServiceClient(api).Delete(c.Context(), req)
			if err != nil {
				return err
			}
			return emit(c, resp, func(w io.Writer) { fmt.Fprintf(w, "annotations deleted: %d\n", resp.Deleted) })
		}),
	}
	selection.add(c)
	addHerdFlag(c, &req.Herd)
	c.Flags().BoolVar(&req.All, "all", false, "delete every annotation of the herd")
	addOutputFlag(c)
	return c
}

func newAnnotationsStoreCmd() *cobra.Command {
	req := &v1.SetAnnotationStoreRequest{}
	var ca string
	var password bool
	c := &cobra.Command{
		Use: "store [URL|embedded]", Short: "Show or choose where annotations are kept", Args: cobra.MaximumNArgs(1),
		Long: `Annotations are kept on the control nodes. With the URL of a PostgreSQL database, the cluster makes two tables there and
moves all annotations into them. The URL may have the parameters sslmode (default verify-full) and search_path.`,
		Example: "  runink annotations store\n  runink annotations store postgres://runink@db.example.com/meaning --password-stdin --ca db-ca.pem < password.txt",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) (err error) {
			client := v1.NewAnnotationServiceClient(api)
			var s *v1.AnnotationStore
			if len(args) == 0 {
				s, err = client.GetStore(c.Context(), &v1.GetAnnotationStoreRequest{})
			} else if req.Ca, err = readAuthorities(c, ca); err == nil {
				if args[0] != "embedded" {
					req.Url = args[0]
				}
				if password {
					if req.Password, err = readPassword(c); err != nil {
						return err
					}
				}
				s, err = client.SetStore(c.Context(), req)
			}
			if err != nil {
				return err
			}
			return emit(c, s, func(w io.Writer) {
				row(w, "STORE", "ON CONTROL NODES", "PROBLEM")
				row(w, cmp.Or(s.Url, "embedded"), s.Embedded, s.Problem)
			})
		}),
	}
	f := c.Flags()
	f.BoolVar(&password, "password-stdin", false, "read the database's password from standard input")
	f.StringVar(&ca, "ca", "", "PEM file with the authorities of the server's certificate (default: those that browsers trust)")
	f.BoolVar(&req.Abandon, "abandon", false, "change the store although the new one lacks the annotations that were moved so far")
	addOutputFlag(c)
	return c
}

func readPassword(c *cobra.Command) (string, error) {
	text, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 1<<16))
	return strings.TrimRight(string(text), "\r\n"), errs.Wrap("read the password", err)
}
