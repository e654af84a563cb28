package gtid

// MarshalText returns the text that String returns, so a Set is a string in JSON.
func (s Set) MarshalText() ([]byte, error) { return s.AppendText(nil), nil }

// UnmarshalText parses text as ParseAnySet does.
func (s *Set) UnmarshalText(text []byte) error {
	set, err := ParseAnySet(string(text))
	if err != nil {
		return err
	}
	*s = set
	return nil
}
