package restorer

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/mysql/sysvar"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/archive/backups"
)

// writeVariables leaves the variables of the original server for the operator: all as a list, and the portable ones
// as an option file.
func (j *restoreJob) writeVariables(ctx context.Context, r *Restored, o *Outcome) error {
	m := r.Plan.manifest
	d, err := j.details(ctx, r.Plan)
	if err != nil || len(d.Variables) == 0 {
		return err
	}
	all := map[string]string{}
	maps.Copy(all, d.Defaults)
	maps.Copy(all, m.Options) // the details of older releases lack some of these
	maps.Copy(all, d.Variables)
	var list strings.Builder
	list.WriteString("# The variables of the server that was backed up. No server reads this file.\n")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintf(&list, "%s = %q\n", name, all[name])
	}
	const listName, optionsName = "kingbus-variables.txt", "kingbus-options.cnf"
	if err := scratch.RemoveFiles(r.data, listName, optionsName); err != nil {
		return err
	}
	if err := j.owner.WriteFile(filepath.Join(r.data, listName), list.String()); err != nil {
		return err
	}
	changed := slices.Concat(slices.Collect(maps.Keys(d.Variables)), sysvar.With(sysvar.Start))
	options := savedOptions(sysvar.Original{Variables: all, MariaDB: m.Server.Maria(), Changed: changed}, o.lacking)
	if err = j.owner.WriteFile(filepath.Join(r.data, optionsName), options); err == nil {
		o.Options = filepath.Join(o.Dir, optionsName)
	}
	return err
}

// savedOptions returns an option file for the variables of a backup. libraries are the plugins that it must load.
func savedOptions(original sysvar.Original, libraries []string) string {
	original.Variables = maps.Clone(original.Variables)
	var secret []sysvar.NotCopied
	for _, name := range slices.Sorted(maps.Keys(original.Variables)) {
		if value := original.Variables[name]; value == backups.Withheld || sysvar.IsSecret(name, value) {
			secret = append(secret, sysvar.NotCopied{Variable: name, Reason: "its value can contain a secret"})
			delete(original.Variables, name)
		}
	}
	options := original.Options(false)
	options.NotCopied = append(options.NotCopied, secret...)
	if _, known := original.Variables[sysvar.Handshake]; original.MariaDB && !known {
		options.NotCopied = append(options.NotCopied,
			sysvar.NotCopied{Variable: sysvar.Handshake, Reason: "the backup does not have it"})
	}
	for _, library := range libraries {
		if line, fits := sysvar.Line("plugin_load_add", library); fits {
			options.Lines = append(options.Lines, line)
		}
	}
	return "# The settings of the server that was backed up, for `kingbus server install --options FILE`.\n" +
		"[mysqld]\n" + strings.Join(slices.Concat(options.Lines, options.Remarks()), "\n") + "\n"
}
