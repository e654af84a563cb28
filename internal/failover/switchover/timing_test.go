package switchover

import "time"

// The times of the other packages that the tests rely on.
const (
	clientMemory = time.Hour
	surveyEvery  = 10 * time.Second
	watchPause   = 20 * time.Millisecond
	watchTime    = time.Second
	reviewEvery  = 2 * time.Second
	resultTime   = time.Second
	stallAfter   = 15 * time.Second
	stallEvery   = 5 * time.Second
	holdTime     = time.Second
	refusedRetry = 5 * time.Second
	usableEvery  = 100 * time.Millisecond
	leftEvery    = 10 * time.Second
	closedAfter  = 500 * time.Millisecond
	crashAge     = 10 * time.Second
	priorityWait = 2 * time.Second
)
