package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"filippo.io/age"

	"kingbus/internal/raftlog/meta"
	"kingbus/internal/storage/archive/store"
)

// ErrNoRecipient is returned by Save if there is nobody to encrypt for.
var ErrNoRecipient = errors.New("the settings of the cluster have passwords, so they are archived only if they are " +
	"encrypted: name a recipient with --archive-recipient")

// ErrNoSettings is returned if the archive has no settings of a cluster.
var ErrNoSettings = errors.New("the archive has no settings of a cluster")

// maxSettings is the size in bytes of the longest settings. A cluster accepts 4 MiB.
const maxSettings = 16 << 20

// savedSettings is what an object with settings contains, encrypted.
type savedSettings struct {
	Version  int                        `json:"version"`
	Revision uint64                     `json:"revision,string"`
	Values   map[string]json.RawMessage `json:"values"`
	Nodes    map[string]string          `json:"nodes,omitempty"`
}

// Saved are the settings that a recovery gets back.
type Saved struct {
	meta.Settings
	// Nodes has the settings that the nodes have in common, without secrets. It is nil if they are not known.
	Nodes map[string]string
}

type settingsObject struct {
	generation int
	revision   uint64
	name       string
	size       int64
}

// parseSettingsObject reads a name like settings/GENERATION-REVISION.WRITER.json.age.
func parseSettingsObject(o store.Object) (settingsObject, bool) {
	text, folder := strings.CutPrefix(o.Name, settingsFolder)
	revision, text, _ := strings.Cut(text, ".")
	generation, rest, ok := parseGeneration("." + text)
	n, err := strconv.ParseUint(revision, 10, 64)
	return settingsObject{generation, n, o.Name, o.Size},
		folder && ok && err == nil && strings.HasPrefix(rest, "-t") && strings.HasSuffix(rest, ".json.age")
}

// Save stores the settings, encrypted, and removes older ones. It keeps
// older ones that are encrypted only for keys that this node does not know.
func (a *Archive) Save(ctx context.Context, w Writer, s Saved) error {
	to := a.recipients()
	if len(to) == 0 {
		return ErrNoRecipient
	}
	if err := a.fence(ctx, w.Generation); err != nil {
		return err
	}
	var text bytes.Buffer
	values := json.NewEncoder(&text)
	values.SetEscapeHTML(false) // the values stay as they are
	if err := values.Encode(savedSettings{version, s.Revision, s.Values, s.Nodes}); err != nil {
		return err
	}
	older, err := a.settingsObjects(ctx)
	if err != nil {
		return err
	}
	object := fmt.Sprintf("%s%020d%s.json.age", settingsFolder, s.Revision, w.unique()+to.tag())
	if _, err := a.put(ctx, object, "", to, func(p *packer) error {
		_, err := p.Write(text.Bytes())
		return err
	}); err != nil {
		return fmt.Errorf("archive the settings: %w", err)
	}
	for _, o := range older {
		if o.generation > w.Generation || o.generation == w.Generation && o.revision > s.Revision {
			continue
		}
		if a.knowsKey(ctx, o, to) {
			err = errors.Join(err, a.Store.Delete(ctx, o.name))
		}
	}
	return err
}

// knowsKey reports whether settings are encrypted for one of the recipients, or for an identity.
func (a *Archive) knowsKey(ctx context.Context, o settingsObject, to recipients) bool {
	if ShareKey(keysOf(o.name), KeyIDs(PublicKeys(to))) || len(to) > maxNamedKeys { // or they would pile up
		return true
	}
	fits, _ := a.canDecrypt(ctx, o.name, o.size)
	return fits
}

func (a *Archive) settingsObjects(ctx context.Context) ([]settingsObject, error) {
	var all []settingsObject
	for o, err := range a.Store.List(ctx, settingsFolder, "") {
		if err != nil {
			return nil, fmt.Errorf("list the archived settings: %w", ofStore(err))
		}
		if s, ok := parseSettingsObject(o); ok {
			all = append(all, s)
		}
	}
	return all, nil
}

// HasSettings reports whether the store has settings.
func (a *Archive) HasSettings(ctx context.Context) (bool, error) {
	all, err := a.settingsObjects(ctx)
	return len(all) > 0, err
}

// newestSettings returns the object with the newest settings. Its name is "" if there is none.
func (a *Archive) newestSettings(ctx context.Context) (newest settingsObject, err error) {
	all, err := a.settingsObjects(ctx)
	for _, o := range all {
		if o.generation > newest.generation || o.generation == newest.generation && o.revision >= newest.revision {
			newest = o
		}
	}
	return newest, err
}

// PresentKeys returns the ids of the keys for which the cluster encrypts, if the archive records them.
func (a *Archive) PresentKeys(ctx context.Context) ([]string, error) {
	newest, err := a.newestSettings(ctx)
	return keysOf(newest.name), err
}

// Settings is Saved without the settings of the nodes.
func (a *Archive) Settings(ctx context.Context) (meta.Settings, error) {
	s, err := a.Saved(ctx)
	return s.Settings, err
}

// Saved returns the newest settings in the archive. Errors: ErrNoSettings, ErrNoIdentity.
func (a *Archive) Saved(ctx context.Context) (Saved, error) {
	newest, err := a.newestSettings(ctx)
	if err != nil {
		return Saved{}, err
	}
	if newest.name == "" {
		return Saved{}, ErrNoSettings
	}
	if len(a.Identities) == 0 {
		return Saved{}, fmt.Errorf("%s: %w", newest.name, explainKey(&age.NoIdentityMatchError{}))
	}
	body, err := a.get(ctx, newest.name, 0, -1)
	if err != nil {
		return Saved{}, err
	}
	defer func() { _ = body.Close() }() // only read
	plain, err := age.Decrypt(body, a.Identities...)
	if err != nil {
		return Saved{}, fmt.Errorf("read %s: %w", newest.name, explainKey(err))
	}
	text, err := io.ReadAll(io.LimitReader(plain, maxSettings+1))
	if err != nil {
		return Saved{}, damaged(newest.name, err)
	}
	var s savedSettings
	if err := decode(newest.name, text, maxSettings, &s); err != nil {
		return Saved{}, err
	}
	return Saved{meta.Settings{Revision: s.Revision, Values: s.Values}, s.Nodes}, nil
}
