package viewerfilter

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// What viewers see in place of a value and of a sentence.
const (
	maskedValue     = "***"
	withheldMessage = "the details may contain personal data; reading them requires the runner role"
)

// treatment changes a field that derives from data.
type treatment func(*pass, field, subjectKey) error

// treatments returns the treatments by their names in fields.txt.
func treatments() map[string]treatment {
	return map[string]treatment{
		"": nil,
		// The handler has applied the marks, because it takes the engine or a store to do so.
		"masked": nil,

		"omit":    ifPersonal(omit),
		"value":   ifPersonal(replaceWith(maskedValue)),
		"message": ifPersonal(replaceWith(withheldMessage)),
		"refuse":  ifPersonal(refuse),
		"params":  ifPersonal(maskParams),
		"measure": ifPersonal(omitMeasure),

		"digest": ifPersonal(hideDigest),
		"part":   ifPersonal(hidePartDigest),
		"node":   hideNodeDigest,

		"key":      ifPersonal(maskRecordKey),
		"matching": dropUnmatched,

		"type":       hideType,
		"schema":     hideSchemaTypes,
		"change":     ifPersonal(hideChangedTypes),
		"inspection": ifPersonal(omitInspection),
		"definition": ifPersonal(omitInspectionInDefinition),
	}
}

func ifPersonal(treat func(*pass, field, *subject) error) treatment {
	return func(p *pass, f field, key subjectKey) error {
		s, err := p.subject(key)
		if err != nil || !s.isPersonal {
			return err
		}
		return treat(p, f, s)
	}
}

func omit(_ *pass, f field, _ *subject) error {
	f.clear()
	return nil
}

func replaceWith(text string) func(*pass, field, *subject) error {
	return func(_ *pass, f field, _ *subject) error {
		f.mapText(func(string) string { return text })
		return nil
	}
}

func refuse(*pass, field, *subject) error {
	return errs.E(errs.Denied, "", "the run handles personal data, so reading its logs and exporting its lineage require the runner role").
		WithHint("ask a herd admin for that role")
}

// maskParams keeps the parameters that only place a run in time.
func maskParams(_ *pass, f field, _ *subject) error {
	params := f.value().Map()
	params.Range(func(key protoreflect.MapKey, _ protoreflect.Value) bool {
		if name := key.String(); !slices.Contains(plan.PartitionParams, name) && name != plan.RunStarted && name != plan.Scheduled {
			params.Set(key, protoreflect.ValueOfString(maskedValue))
		}
		return true
	})
	return nil
}

// omitMeasure treats a QualityResult or a CatalogAssertion. Of another tool's assertion, only the column is known.
func omitMeasure(_ *pass, f field, s *subject) error {
	block, rule, isAssertion := strings.Cut(f.stringField("rule"), ": ")
	if !isAssertion {
		block, rule = f.stringField("block"), f.stringField("name")
	}
	if s.hidesColumn(f.stringField("column")) || s.run != nil && s.run.HasPersonalMeasure(block, rule) {
		f.clear()
	}
	return nil
}

func hideDigest(p *pass, f field, s *subject) error {
	opaque, err := p.host.OpaqueDigests(p.view, s.herd)
	f.mapText(opaque.Hide)
	return err
}

// hidePartDigest leaves the digest of a file that the caller can read, so that the download can be verified.
func hidePartDigest(p *pass, f field, s *subject) error {
	if s.run != nil && s.run.HasPublicOutput(f.stringField("block")) {
		return nil
	}
	return hideDigest(p, f, s)
}

var datasetNodeID = regexp.MustCompile(`(?s)^(dataset:([^/]*)/.*@)(sha256:[0-9a-f]{64})(.*)$`)

// hideNodeDigest treats the ID of every dataset in a lineage graph, because an edge does not name the run.
func hideNodeDigest(p *pass, f field, _ subjectKey) error {
	match := datasetNodeID.FindStringSubmatch(f.value().String())
	if match == nil || !p.isViewerOf(match[2]) {
		return nil
	}
	opaque, err := p.host.OpaqueDigests(p.view, match[2])
	f.set(protoreflect.ValueOfString(match[1] + opaque.Hide(match[3]) + match[4]))
	return err
}

// maskRecordKey masks the personal columns in a key such as id=17,email=ann@example.org, and whatever names no column.
func maskRecordKey(_ *pass, f field, s *subject) error {
	parts := strings.Split(f.value().String(), ",")
	for i, part := range parts {
		if column, _, isNamed := strings.Cut(part, "="); !isNamed {
			parts[i] = maskedValue
		} else if s.hidesColumn(strings.TrimSpace(column)) {
			parts[i] = annotation.KeyPart(column, maskedValue)
		}
	}
	f.set(protoreflect.ValueOfString(strings.Join(parts, ",")))
	return nil
}

// dropUnmatched removes the annotations that were found by a value which is now masked. They would confirm a guess.
func dropUnmatched(p *pass, f field, _ subjectKey) error {
	req, _ := p.request.(*v1.ListAnnotationsRequest)
	resp, isList := f.message.Interface().(*v1.ListAnnotationsResponse)
	if wanted := req.GetFilter().GetAnnotatedDataRef().GetRecord(); wanted != "" && isList {
		resp.Annotations = slices.DeleteFunc(resp.Annotations, func(a *v1.Annotation) bool {
			record := a.GetAnnotatedDataRef().GetRecord()
			return record != wanted && strings.Contains(record, maskedValue)
		})
	}
	return nil
}

// hideType treats the type of a column, which an earlier version may have marked by itself.
func hideType(p *pass, f field, key subjectKey) error {
	name := f.value().String()
	if !plan.TypeHasNames(name) || !p.isViewerOf(key.herd) {
		return nil
	}
	isPersonal, err := p.isPersonalColumn(key, f.stringField("name"))
	if err != nil || !isPersonal && f.stringField("pii") == "" {
		return err
	}
	general := "json"
	if (&plan.Field{Stored: name}).IsEnum() {
		general = "string"
	}
	f.set(protoreflect.ValueOfString(general))
	return nil
}

// hideSchemaTypes is like hideType for a table.Schema in JSON.
func hideSchemaTypes(p *pass, f field, key subjectKey) error {
	if !plan.TypeHasNames(string(f.value().Bytes())) || !p.isViewerOf(key.herd) {
		return nil
	}
	s, err := p.subject(key)
	if err != nil {
		return err
	}
	return editJSON(f, func(schema *table.Schema) {
		*schema = schema.ForViewers(func(column *plan.Field) bool { return column.PII != "" || s.hidesColumn(column.Name) })
	})
}

// hideChangedTypes treats sentences that compare the types of a column.
func hideChangedTypes(_ *pass, f field, _ *subject) error {
	f.mapText(func(sentence string) string {
		if plan.TypeHasNames(sentence) {
			return withheldMessage
		}
		return sentence
	})
	return nil
}

// omitInspection treats what the compiler has inferred about an external table.
func omitInspection(_ *pass, f field, _ *subject) error {
	if plan.TypeHasNames(string(f.value().Bytes())) {
		f.clear()
	}
	return nil
}

func omitInspectionInDefinition(_ *pass, f field, _ *subject) error {
	if !plan.TypeHasNames(string(f.value().Bytes())) {
		return nil
	}
	return editJSON(f, func(d *table.Definition) { d.Inspection = nil })
}

func editJSON[T any](f field, edit func(*T)) error {
	var value T
	if err := json.Unmarshal(f.value().Bytes(), &value); err != nil {
		return errs.E(errs.Internal, "filter response", "decode %s: %w", f.FullName(), err)
	}
	edit(&value)
	text, err := json.Marshal(value)
	f.set(protoreflect.ValueOfBytes(text))
	return errs.Classify(errs.Internal, "filter response", err)
}
