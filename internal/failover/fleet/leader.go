package fleet

import (
	"context"
	"time"
)

// WhileLeading calls work for each leadership of this node, until ctx ends. The context of work ends at once with
// the leadership. If work returns earlier, it is called again.
func WhileLeading(ctx context.Context, s Stream, work func(context.Context)) {
	for ctx.Err() == nil {
		lead, err := s.Lead(ctx)
		if err != nil {
			return // closing, or failed
		}
		leading, cancel := context.WithCancel(lead)
		stop := context.AfterFunc(ctx, cancel)
		work(leading)
		stop()
		cancel()
	}
}

// Due reports whether an interval has passed since the last time. Loops wake up at full seconds, and a little late.
// So the time between two pieces of work can be a little less than the interval.
func Due(last time.Time, every time.Duration) bool {
	return time.Since(last) > every-100*time.Millisecond
}
