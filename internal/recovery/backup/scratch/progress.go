package scratch

// Progress shows how far a step is. The unit "" means bytes. all is 0 if the total is not known.
type Progress func(step, unit string, done, all uint64)
