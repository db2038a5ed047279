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
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan/rule"
)

func newAnnotationsCmd() *cobra.Command {
	var selection annotationFlags
	var limit int
	req := &v1.ListAnnotationsRequest{}
	c := &cobra.Command{
		Use: "annotations", Short: "List and manage annotations added by models, steps and users", Args: cobra.NoArgs,
		Long: `List the annotations of datasets, columns, records and runs, starting with the newest run.
A label produced by a model is marked as model-labelled and records the model, prompt and confidence.`,
		Example: "  runink annotations --run 1hkz3v0c8q2m4x7a\n  runink annotations --type classification --confidence-below 0.7 --since 24h -o json",
		RunE: withAPI(func(c *clusterCmd) (err error) {
			if req.Filter, err = selection.filter(c); err != nil {
				return err
			}
			if err := splitDataset(c, req.Filter.AnnotatedDataRef, &req.Herd); err != nil {
				return err
			}
			if limit < 0 {
				return badUsage(c, "--limit must not be negative, got %d", limit)
			}
			all := &v1.ListAnnotationsResponse{NextPageToken: req.PageToken}
			for more := true; more; more = all.NextPageToken != "" && len(all.Annotations) != limit {
				req.PageSize, req.PageToken = 1000, all.NextPageToken
				if limit > 0 {
					req.PageSize = int32(min(1000, limit-len(all.Annotations)))
				}
				page, err := v1.NewAnnotationServiceClient(c).List(c.Context(), req)
				if err != nil {
					return err
				}
				all.Annotations, all.NextPageToken = append(all.Annotations, page.Annotations...), page.NextPageToken
			}
			if all.NextPageToken != "" {
				defer eprintf(c, "There are more annotations. Add --after %s for the next page, or --limit 0 for all.\n", all.NextPageToken)
			}
			return emit(c, all, func(w io.Writer) { printAnnotations(w, all.Annotations) })
		}),
	}
	addClientFlags(c)
	selection.add(c)
	addHerdFilter(c, &req.Herd)
	c.Flags().IntVar(&limit, "limit", 100, "maximum number of annotations to show (0 for all)")
	c.Flags().StringVar(&req.PageToken, "after", "", "start after the annotation with this ID")
	addOutputFlag(c)
	c.AddCommand(newAnnotationsAddCmd(), newAnnotationsDeleteCmd(), newAnnotationsStoreCmd())
	return c
}

// shownDigits is how many hex digits of a prompt digest are shown in tables.
const shownDigits = 12

func printAnnotations(w io.Writer, all []*v1.Annotation) {
	row(w, "ID", "ABOUT", "TYPE", "VALUE", "BY", "CONFIDENCE", "PROMPT", "TIME", "RUN")
	for _, a := range all {
		ref, author, confidence := a.GetAnnotatedDataRef(), cmp.Or(a.Author, "step "+a.Step), ""
		if a.SourceModel != "" {
			author = a.SourceModel + " (model-labelled)"
		}
		if a.ConfidenceScore != nil {
			confidence = strconv.FormatFloat(*a.ConfidenceScore, 'f', 3, 64) + " (" + a.ConfidenceOrigin + ")"
		}
		subject := strings.Join(strings.Fields(cmp.Or(ref.GetDataset(), "the run")+" "+ref.GetRecord()+" "+ref.GetColumn()), " ")
		row(w, a.Id, subject, a.AnnotationType, a.AnnotationValue, author, confidence, fmt.Sprintf("%.*s", len("sha256:")+shownDigits, a.PromptReference), formatTime(a.Timestamp), a.Run)
	}
}

// addDataFlags adds the flags that identify the annotated data.
func addDataFlags(c *cobra.Command, ref *v1.AnnotatedData) {
	c.Flags().StringVar(&ref.Dataset, "dataset", "", "annotated dataset, as a URI or a catalog name (HERD/URI)")
	c.Flags().StringVar(&ref.Column, "column", "", "annotated column")
	c.Flags().StringVar(&ref.Record, "record", "", "key of the annotated record, such as id=17")
}

// splitDataset splits a catalog name (HERD/URI) into herd and URI, because an annotation stores only the URI.
func splitDataset(c command, ref *v1.AnnotatedData, herd *string) error {
	datasetHerd, uri, _ := strings.Cut(ref.Dataset, "/")
	switch {
	case strings.Contains(datasetHerd, ":") || !strings.Contains(uri, "://"):
		return nil
	case *herd != "" && *herd != datasetHerd:
		return badUsage(c, "--dataset belongs to herd %s, but --herd is %s", datasetHerd, *herd)
	}
	*herd, ref.Dataset = datasetHerd, uri
	return nil
}

// annotationFlags holds the flags that select annotations.
type annotationFlags struct {
	parsed                         v1.AnnotationFilter
	since, until                   string
	minConfidence, belowConfidence float64
}

func (a *annotationFlags) add(c *cobra.Command) {
	f := c.Flags()
	a.parsed.AnnotatedDataRef = &v1.AnnotatedData{}
	addDataFlags(c, a.parsed.AnnotatedDataRef)
	f.StringVar(&a.parsed.AnnotatedDataRef.Kind, "kind", "", "filter by kind of annotated object: dataset, column, record or run")
	f.StringVar(&a.parsed.Id, "id", "", "filter by annotation ID")
	f.StringVar(&a.parsed.Run, "run", "", "filter by the run that created the annotation or that it describes")
	f.StringVar(&a.parsed.AnnotationType, "type", "", "filter by annotation type")
	f.StringVar(&a.parsed.SourceModel, "model", "", "filter by model (PROVIDER:MODEL)")
	f.StringVar(&a.parsed.PromptReference, "prompt", "", "filter by prompt (full digest)")
	f.StringVar(&a.since, "since", "", "only annotations created since this date, timestamp or duration ago")
	f.StringVar(&a.until, "until", "", "only annotations created before this date, timestamp or duration ago")
	f.Float64Var(&a.minConfidence, "confidence-min", 0, "minimum confidence")
	f.Float64Var(&a.belowConfidence, "confidence-below", 0, "upper limit on confidence (exclusive)")
}

func (a *annotationFlags) filter(c command) (_ *v1.AnnotationFilter, err error) {
	if p := a.parsed.PromptReference; strings.HasPrefix(p, "sha256:") && len(p) == len("sha256:")+shownDigits {
		return nil, badInput(c, "%s is an abbreviated digest", p).WithField("--prompt").
			WithHint("use the full digest, which `runink annotations -o json` shows as prompt_reference")
	}
	if c.Flags().Changed("confidence-min") {
		a.parsed.MinConfidence = &a.minConfidence
	}
	if c.Flags().Changed("confidence-below") {
		a.parsed.BelowConfidence = &a.belowConfidence
	}
	if a.parsed.Since, err = parsePointInTime(c, "--since", a.since); err == nil {
		a.parsed.Until, err = parsePointInTime(c, "--until", a.until)
	}
	return &a.parsed, err
}

func parsePointInTime(c command, flag, text string) (*timestamppb.Timestamp, error) {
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
	return nil, badInput(c, "%q is not a date, timestamp or duration", text).WithField(flag).WithHint("use a value such as 2024-05-01, 2024-05-01T08:00:00Z, 24h or 7d")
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
		RunE: withAPI(func(c *clusterCmd) error {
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
				return badUsage(c, "--dataset or --run is required")
			}
			a.AnnotationValue = c.args[0]
			if !isJSON {
				text, err := json.Marshal(c.args[0])
				if err != nil {
					return err
				}
				a.AnnotationValue = string(text)
			}
			if c.Flags().Changed("confidence") {
				a.ConfidenceScore = &confidence
			}
			return emitReply(c, v1.NewAnnotationServiceClient(c).Add, req, func(w io.Writer, resp *v1.AddAnnotationsResponse) {
				fmt.Fprintf(w, "added annotation %s\n", resp.Ids[0])
			})
		}),
	}
	addDataFlags(c, ref)
	addHerdFlag(c, &req.Herd)
	f := c.Flags()
	f.StringVar(&req.Run, "run", "", "run that the annotation describes or belongs to")
	f.StringVar(&a.AnnotationType, "type", "note", "annotation type")
	f.StringVar(&a.SourceModel, "model", "", "model that produced the annotation, if any (PROVIDER:MODEL)")
	f.Float64Var(&confidence, "confidence", 0, "confidence score, from 0 to 1")
	f.BoolVar(&isJSON, "json", false, "parse VALUE as JSON instead of text")
	return withOutputFlag(c)
}

// addHerdFlag adds a required --herd flag to c.
func addHerdFlag(c *cobra.Command, herd *string) {
	c.Flags().StringVar(herd, "herd", "", "herd that owns the data (required)")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if *herd == "" {
			return badUsage(c, "--herd is required")
		}
		return nil
	}
}

func newAnnotationsDeleteCmd() *cobra.Command {
	var selection annotationFlags
	req := &v1.DeleteAnnotationsRequest{}
	c := &cobra.Command{
		Use: "delete", Short: "Delete the annotations that match a filter", Args: cobra.NoArgs,
		Example: "  runink annotations delete --herd analytics --run 1hkz3v0c8q2m4x7a",
		RunE: withAPI(func(c *clusterCmd) (err error) {
			if req.Filter, err = selection.filter(c); err != nil {
				return err
			}
			if err := splitDataset(c, req.Filter.AnnotatedDataRef, &req.Herd); err != nil {
				return err
			}
			return emitReply(c, v1.NewAnnotationServiceClient(c).Delete, req, func(w io.Writer, resp *v1.DeleteAnnotationsResponse) {
				fmt.Fprintf(w, "annotations deleted: %d\n", resp.Deleted)
			})
		}),
	}
	selection.add(c)
	addHerdFlag(c, &req.Herd)
	c.Flags().BoolVar(&req.All, "all", false, "delete all annotations in the herd")
	return withOutputFlag(c)
}

func newAnnotationsStoreCmd() *cobra.Command {
	req := &v1.SetAnnotationStoreRequest{}
	var ca string
	var password bool
	c := &cobra.Command{
		Use: "store [URL|embedded]", Short: "Show or set the annotation store", Args: cobra.MaximumNArgs(1),
		Long: `By default, annotations are stored on the control nodes. Given the URL of a PostgreSQL database, the
cluster creates two tables in that database and moves all annotations into them. The URL accepts the
parameters sslmode (default verify-full) and search_path.`,
		Example: "  runink annotations store\n  runink annotations store postgres://runink@db.example.com/meaning --password-stdin --ca db-ca.pem < password.txt",
		RunE: withAPI(func(c *clusterCmd) (err error) {
			client := v1.NewAnnotationServiceClient(c)
			var s *v1.AnnotationStore
			if len(c.args) == 0 {
				s, err = client.GetStore(c.Context(), &v1.GetAnnotationStoreRequest{})
			} else if req.Ca, err = readCAFile(c, ca); err == nil {
				if c.args[0] != "embedded" {
					req.Url = c.args[0]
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
	f.BoolVar(&password, "password-stdin", false, "read the database password from standard input")
	f.StringVar(&ca, "ca", "", "PEM file with the CAs for the server certificate (default: public root CAs)")
	f.BoolVar(&req.Abandon, "abandon", false, "switch stores even if the annotations that were already moved are missing from the new store")
	return withOutputFlag(c)
}

func readPassword(c command) (string, error) {
	text, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 1<<16))
	return strings.TrimRight(string(text), "\r\n"), errs.Wrap("read password", err)
}
