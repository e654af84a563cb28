package formats

import (
	"encoding/json"
	"slices"
)

// protection is a setting without which a cluster would admit more clients, or trust a server with wrong data.
type protection struct {
	record string
	// field is a field of the value or of its elements, or a variable. "" means the whole value.
	field string
	// off are the strings that protect nothing.
	off []string
}

func protections() []protection {
	return []protection{
		{SharedTokensKey, "", []string{"on"}},
		{"account/", "tables", nil},
		{"account/", "reads_login", nil},
		{VariablesKey, "kingbus_primary_networks", []string{""}},
		{VariablesKey, "kingbus_loopback_clients", []string{"auto", "keep"}},
		{VariablesKey, "kingbus_source_tls", []string{"auto", "disabled", "preferred"}},
		{PartialKey, "uuid", nil},
		{FilteredKey, "uuid", nil},
		{"crashed/", "", nil},
		{RelaxedKey, "crash", nil},
		{HiddenKey, "uuid", nil},
		{DifferencesKey, "uuid", nil},
	}
}

// Protecting returns the oldest format that knows all protections which are in use in some settings, or 0.
func Protecting(settings map[string]json.RawMessage) (format uint16) {
	for _, p := range protections() {
		record, _ := Find(Setting, p.record)
		since := record.FormatOf(p.field)
		for _, v := range Variables() {
			if v.Name == p.field {
				since = v.Since
			}
		}
		for key, value := range settings {
			if record.has(key) && p.inUse(value) {
				format = max(format, since)
			}
		}
	}
	return format
}

func (p protection) inUse(value json.RawMessage) bool {
	var elements []json.RawMessage
	if json.Unmarshal(value, &elements) == nil {
		return slices.ContainsFunc(elements, p.inUse)
	}
	var fields map[string]json.RawMessage
	if p.field != "" && json.Unmarshal(value, &fields) == nil {
		value = fields[p.field]
	}
	var text string
	return value != nil && (json.Unmarshal(value, &text) != nil || !slices.Contains(p.off, text))
}
