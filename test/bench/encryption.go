package bench

import (
	"context"
	"errors"
	"os"

	"filippo.io/age"
)

// encryption compares nodes that have a data key with nodes that have none.
func (b *bench) encryption(ctx context.Context) error {
	key, err := age.GenerateHybridIdentity()
	if err != nil {
		return err
	}
	flags := []string{"--data-key-file", b.folder.File("data.key")}
	if err := os.WriteFile(flags[1], []byte(key.String()), 0o600); err != nil {
		return err
	}
	err = b.latencies(ctx, []*arrangement{
		{name: "plain", attach: b.withNodes(3)}, {name: "encrypted", attach: b.withNodes(3, flags...)},
	})
	for _, set := range []string{smallSet, batchSet} {
		err = errors.Join(err, b.withSource(ctx, set, func(src *origin) error {
			return alternate(b.cfg.Runs,
				func() error { return b.oneNode(ctx, src, set+", plain") },
				func() error { return b.oneNode(ctx, src, set+", encrypted", flags...) })
		}))
	}
	return err
}
