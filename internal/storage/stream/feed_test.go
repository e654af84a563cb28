package stream

import (
	"context"
	"fmt"
)

// Feed is streamtest.Feed for the tests of this package, which cannot import that package.
type Feed struct {
	link *Link
	walk Walk
	sum  Summary
	// old, if set, replaces Link.Append, to write as a release before 0.9.0 did.
	old func(ctx context.Context, l *Link, run []byte, sum *Summary) error
}

// NewFeed returns a feed that continues where the link does.
func NewFeed(l *Link) (*Feed, error) {
	f := &Feed{link: l, walk: Walk{Maria: true}}
	r, err := l.Resume()
	if err == nil && r.FormatDescription != nil {
		_, err = f.walk.Next(r.Types, r.FormatDescription, &f.sum)
	}
	if err != nil {
		return nil, fmt.Errorf("feed a link: %w", err)
	}
	return f, nil
}

// Rotate calls Link.Rotate.
func (f *Feed) Rotate(ctx context.Context, name string) error {
	if err := f.link.Rotate(ctx, name, name); err != nil {
		return err
	}
	f.walk.newFile()
	return nil
}

// Append calls Link.Append with the summary of the run.
func (f *Feed) Append(ctx context.Context, run []byte) error {
	if len(run) > RunHeader {
		if _, err := f.walk.Next(f.link.resume.Types, run[RunHeader:], &f.sum); err != nil {
			return fmt.Errorf("feed a link: %w", err)
		}
	}
	if f.old != nil {
		return f.old(ctx, f.link, run, &f.sum)
	}
	return f.link.Append(ctx, run, &f.sum)
}

// appendWithoutMaria writes a summary of data format 4.
func appendWithoutMaria(ctx context.Context, l *Link, run []byte, sum *Summary) error {
	return l.Append(ctx, run, new(sum.withoutMaria()))
}

// appendWithoutSummary writes an entry of data format 2.
func appendWithoutSummary(ctx context.Context, l *Link, run []byte, _ *Summary) error {
	end := l.pos + uint64(len(run)-RunHeader)
	eventsHeader{version: entryVersion, file: l.file, epoch: l.epoch, pos: l.pos, sourceEnd: end}.put(run)
	l.pos, l.sourcePos = end, end
	return l.s.node.Propose(ctx, run)
}
