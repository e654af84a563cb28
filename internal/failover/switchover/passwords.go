package switchover

// WithPassword returns the change of the settings that gives some managed servers another password. It returns
// ErrBusy during a switch, which would store the former password of its new source for the link.
func WithPassword(now *Roster, names []string, password string) (Change, error) {
	if err := now.Idle(); err != nil {
		return nil, err
	}
	values := Change{}
	for _, name := range names {
		s, err := now.Server(name)
		if err != nil {
			return nil, err
		}
		s.Password = password
		values[keyPrefix+name] = encodeServer(s)
	}
	return values, nil
}
