package files

import (
	"encoding/json"
	"slices"
)

// The processes of a run exchange these types as JSON. A file name may be any sequence of bytes, whereas encoding/json
// replaces invalid UTF-8 in a string. The names are therefore encoded as bytes.

// These types have no methods, so that encoding them does not recurse.
type (
	plainSplit      Split
	plainFileOrigin FileOrigin
	plainFileNotes  FileNotes
)

type splitJSON struct {
	*plainSplit
	Name, DisplayName, Version, Path []byte `json:",omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (s Split) MarshalJSON() ([]byte, error) {
	return json.Marshal(splitJSON{(*plainSplit)(&s), []byte(s.Name), []byte(s.DisplayName), []byte(s.Version), []byte(s.Path)})
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Split) UnmarshalJSON(data []byte) error {
	j := splitJSON{plainSplit: (*plainSplit)(s)}
	err := json.Unmarshal(data, &j)
	s.Name, s.DisplayName, s.Version, s.Path = string(j.Name), string(j.DisplayName), string(j.Version), string(j.Path)
	return err
}

// SplitList holds splits of one listing. Its JSON has their Table only once.
type SplitList []Split

// MarshalJSON implements json.Marshaler.
func (l SplitList) MarshalJSON() ([]byte, error) {
	splits := slices.Clone([]Split(l))
	for i := 1; i < len(splits); i++ {
		splits[i].Table = nil
	}
	return json.Marshal(splits)
}

// UnmarshalJSON implements json.Unmarshaler.
func (l *SplitList) UnmarshalJSON(data []byte) error {
	err := json.Unmarshal(data, (*[]Split)(l))
	for i := range *l {
		(*l)[i].Table = (*l)[0].Table
	}
	return err
}

type fileOriginJSON struct {
	*plainFileOrigin
	Name []byte `json:",omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (o FileOrigin) MarshalJSON() ([]byte, error) {
	return json.Marshal(fileOriginJSON{(*plainFileOrigin)(&o), []byte(o.Name)})
}

// UnmarshalJSON implements json.Unmarshaler.
func (o *FileOrigin) UnmarshalJSON(data []byte) error {
	j := fileOriginJSON{plainFileOrigin: (*plainFileOrigin)(o)}
	err := json.Unmarshal(data, &j)
	o.Name = string(j.Name)
	return err
}

type fileNotesJSON struct {
	*plainFileNotes
	File []byte `json:",omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (n FileNotes) MarshalJSON() ([]byte, error) {
	return json.Marshal(fileNotesJSON{(*plainFileNotes)(&n), []byte(n.File)})
}

// UnmarshalJSON implements json.Unmarshaler.
func (n *FileNotes) UnmarshalJSON(data []byte) error {
	j := fileNotesJSON{plainFileNotes: (*plainFileNotes)(n)}
	err := json.Unmarshal(data, &j)
	n.File = string(j.File)
	return err
}
