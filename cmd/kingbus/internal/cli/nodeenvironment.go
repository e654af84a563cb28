package cli

import (
	"context"
	"os"
	"slices"
	"strings"

	"kingbus/internal/admin/enroll"
	"kingbus/internal/base/machine"
	"kingbus/internal/base/textfile"
	"kingbus/internal/node/archiving"
	"kingbus/internal/settings/config"
	"kingbus/internal/storage/archive"
	"kingbus/internal/storage/archive/store"
)

// systemd gives a node the variables of its environment file. A command on that machine needs them too, above all the
// login for a bucket. But they belong to that node and its archive: no other node gets its token, and no other archive
// its key or its login.

// nodeVariables returns the variables of the node with a settings file, as NAME=VALUE. It returns none if this user may
// not read them.
func nodeVariables(settings string, wanted func(name string) bool) (all []string) {
	text, _ := textfile.Read(enroll.Machine{Settings: settings}.Environment(), textfile.MaxSize)
	for _, v := range machine.Variables(text) {
		if wanted(v.Name) {
			all = append(all, v.Name+"="+v.Value)
		}
	}
	return all
}

func isSetting(name string) bool {
	return slices.ContainsFunc(config.Settings(), func(s config.Setting) bool { return s.Env() == name })
}

// archivesTo reports whether a settings file can be read, and whether its node has an archive. "" stands for any.
func archivesTo(settings, address string) bool {
	if settings == "" {
		return false
	}
	cfg, err := config.Load(config.Input{File: settings, Environ: nodeVariables(settings, isSetting)})
	return err == nil && (address == "" || sameArchive(cfg.Archive.URL, address))
}

func sameArchive(a, b string) bool { return strings.TrimRight(a, "/") == strings.TrimRight(b, "/") }

// withNode chooses the settings file of a command, and adds the variables of that node. Flags and variables hide the
// node of this machine, unless they only name its own archive.
func withNode(in config.Input) config.Input {
	address, only := in.OnlyForArchive()
	if in.NamedFile() == "" && only && archivesTo(in.Fallback, address) {
		in.File = in.Fallback
	}
	if file := in.NamedFile(); file != "" {
		in.Environ = append(nodeVariables(file, isSetting), in.Environ...)
	}
	return in
}

// adoptBucketLogin gives this process the variables with which a node reaches its bucket, if address is that bucket.
// The library for S3 reads them from there. Two logins must not mix, so any variable of AWS in the shell hides all of
// those in the file. The exceptions are two switches that often stand in a profile, and name no login and no address.
func adoptBucketLogin(settings, address string) error {
	if !strings.HasPrefix(address, "s3:") || !archivesTo(settings, address) {
		return nil
	}
	ofAWS := func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return strings.HasPrefix(name, "AWS_") && name != "AWS_EC2_METADATA_DISABLED" && name != "AWS_PAGER"
	}
	hasLogin := slices.ContainsFunc(os.Environ(), ofAWS)
	lacks := func(name string) bool {
		_, has := os.LookupEnv(name)
		return config.IsBucketVariable(name) && !has && (!hasLogin || !ofAWS(name))
	}
	for _, variable := range nodeVariables(settings, lacks) {
		name, value, _ := strings.Cut(variable, "=")
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	return nil
}

// OpenArchive is archiving.FromSettings for a command. The archive of this machine's node gets that node's login.
func (p Process) OpenArchive(
	ctx context.Context, c config.Archive, guard func(store.Store) store.Store,
) (a *archive.Archive, warning string, err error) {
	if err := adoptBucketLogin(p.Settings, c.URL); err != nil {
		return nil, "", err
	}
	return archiving.FromSettings(ctx, c, guard)
}
