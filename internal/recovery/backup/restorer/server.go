package restorer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kingbus/internal/failover/mysqlctl"
	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/service"
	"kingbus/internal/recovery/backup/scratch"
	"kingbus/internal/storage/stream"
)

// targetServer is the server that will start on a restored directory.
type targetServer struct {
	Into
	// options are those of the machine's server with that directory, or else of Unit. They are nil if there is none.
	options *service.Options
	// unknown says why the machine may have a server whose options could not be read.
	unknown error
	binlog  stream.Status
}

// findTargetServer asks the servers of this machine for their data directories.
func findTargetServer(ctx context.Context, into Into, p scratch.Program, binlog stream.Status) targetServer {
	s := targetServer{Into: into, binlog: binlog}
	var all []*service.Options
	all, s.unknown = service.Installed(ctx, into.Unit, p.Path)
	for _, o := range slices.Backward(all) {
		if into.Unit != "" || s.isTarget(o.Get("datadir")) {
			s.options = o
		}
	}
	return s
}

// configured reports whether the options are those of the restored directory.
func (s targetServer) configured() bool {
	return s.options != nil && s.isTarget(s.options.Get("datadir"))
}

// option returns the value that an option sets, or "". The built-in ones can name another directory.
func (s targetServer) option(name string) string {
	if s.options == nil {
		return ""
	}
	o, _ := s.options.Last(name)
	return o.Setting
}

func (s targetServer) isTarget(path string) bool { return scratch.NamesDir(path, s.Dir) }

// accept refuses a plan whose result the server would not start, or would start with wrong GTIDs. If the
// configuration is not known, it warns instead.
func (s targetServer) accept(p *Plan) error {
	if newest := s.binlog.Histories.Current(); s.Replica && p.History < newest {
		return fmt.Errorf("a replica needs a moment in history %d, which the cluster follows: use --to latest", newest)
	}
	if err := s.checkStart(p.manifest.Keyring); err != nil {
		return err
	}
	if !s.configured() {
		switch {
		case s.Unit == "":
		case s.options == nil:
			return fmt.Errorf("the data directory of %s is unknown, so correct this, or leave out --start: %w", s.Unit,
				s.unknown)
		case s.options.Unit != "":
			return fmt.Errorf("%s would start on its data directory %s, and not on the restored data: restore into "+
				"that directory, set datadir = %s in its option files, or leave out --start", s.Unit,
				s.options.Get("datadir"), s.Dir)
		default: // a script starts the server, and may give it other options
			p.Warnings = append(p.Warnings, fmt.Sprintf("the option files name the data directory %s: check that %s "+
				"uses %s", s.options.Get("datadir"), s.Unit, s.Dir))
		}
		s.options = nil
		if needs := s.needs(*p); len(needs) > 0 {
			p.Warnings = append(p.Warnings, "the server's configuration needs "+strings.Join(needs, ", "))
		}
		return nil
	}
	err := s.checkOutside()
	if needs := s.needs(*p); len(needs) > 0 {
		err = errors.Join(err, fmt.Errorf("the server's configuration needs %s: %s, and run the command again",
			strings.Join(needs, ", "), s.remedy()))
	}
	return err
}

// remedy says how the server gets what it needs. The last lines of my.cnf override the files that it includes.
func (s targetServer) remedy() string {
	file := "/etc/mysql/my.cnf"
	if _, err := os.Stat(file); err != nil {
		file = "/etc/my.cnf"
	}
	text := "add that at the end of " + file + ", under [mysqld]"
	if s.Replica {
		text += " (or run `kingbus server install --before-copy` with the source's --options)"
	}
	return text
}

// advise says which keys and plugins the server needs that its data directory does not give it.
func (s targetServer) advise(ctx context.Context, r *Restored, c mysqlctl.Conn, o *Outcome) (err error) {
	if o.Keyring, err = scratch.NeededKeyring(ctx, c, r.data); err != nil {
		return err
	}
	if o.Keyring != "" {
		o.Warnings = append(o.Warnings, s.keysAdvice(o.Keyring))
	}
	installed, err := instance.Column(ctx, c, "SELECT dl FROM mysql.plugin")
	if o.lacking = s.lacksPlugins(r.Plan.manifest.Plugins, installed); len(o.lacking) > 0 {
		o.Warnings = append(o.Warnings, "the backed-up server has loaded plugins from its option files. If tables or "+
			"accounts use them, the server's configuration needs plugin_load_add = "+strings.Join(o.lacking, ";"))
	}
	return err
}

// lacksPlugins returns the libraries of the original that are neither installed nor in the options.
func (s targetServer) lacksPlugins(original instance.Libraries, installed []string) (lacking []string) {
	loaded := strings.Join(installed, ";")
	if s.configured() {
		for _, o := range s.options.All {
			if strings.HasPrefix(o.Variable, "plugin_load") {
				loaded += ";" + o.Setting
			}
		}
	}
	for _, name := range original.Needed() {
		if library := original[name]; !strings.Contains(loaded, strings.TrimSuffix(library, ".so")) {
			lacking, loaded = append(lacking, library), loaded+";"+library
		}
	}
	return lacking
}

// needs returns what the options lack.
func (s targetServer) needs(p Plan) (needs []string) {
	for _, o := range [][2]string{ // with their defaults
		{"lower_case_table_names", "0"}, {"innodb_page_size", "16384"}, {"aria_block_size", "8192"},
		{"innodb_data_file_path", "ibdata1:12M:autoextend"},
	} {
		want, have := p.manifest.Options[o[0]], cmp.Or(s.option(o[0]), o[1])
		if want != "" && !service.Same(have, want) {
			needs = append(needs, o[0]+" = "+want)
		}
	}
	const system = "innodb_sys_tablespace_encrypt" // of Percona Server
	if want := p.manifest.Options[system]; want != "" && instance.IsOn(want) != s.isOn(system) {
		needs = append(needs, system+" = "+want)
	}
	if s.Replica && p.manifest.Server.Maria() { // a MySQL gets these as persisted variables
		if !s.isOn("read_only") {
			needs = append(needs, "read_only = ON")
		}
		if s.lacksID() {
			needs = append(needs, "a server_id that no other server has")
		}
	}
	return needs
}

func (s targetServer) isOn(name string) bool { return service.Same(s.option(name), "ON") }

// lacksID reports whether the server would have the server_id of the source.
func (s targetServer) lacksID() bool {
	return s.options == nil || cmp.Or(s.option("server_id"), "1") == fmt.Sprint(s.binlog.Source.ServerID)
}

// checkOutside refuses options with which the server would use files from before the restore.
func (s targetServer) checkOutside() (err error) {
	for _, name := range []string{
		"innodb_data_home_dir", "innodb_log_group_home_dir", "innodb_undo_directory", "aria_log_dir_path",
	} {
		if !s.isTarget(s.option(name)) {
			err = errors.Join(err, fmt.Errorf("the server's option %s names %s, but a restore leaves all files in "+
				"%s: remove the option until you have moved them", name, s.option(name), s.Dir))
		}
	}
	index := cmp.Or(s.option("log_bin_index"), s.option("log_bin"))
	if !filepath.IsAbs(index) || s.isTarget(filepath.Dir(index)) { // the result has no binlog
		return err
	}
	for _, file := range []string{index, strings.TrimSuffix(index, filepath.Ext(index)) + ".index"} {
		if info, _ := os.Stat(file); info != nil && !info.IsDir() && info.Size() > 0 {
			return errors.Join(err, fmt.Errorf("the server would take GTIDs from the old binlog in %s: move that "+
				"file away, with all others of the same base name", file))
		}
	}
	return err
}

// persisted returns the assignments that a MySQL gets for its start. The original may have had them only in
// mysqld-auto.cnf, which no backup contains.
func (s targetServer) persisted() []string {
	all := []string{"enforce_gtid_consistency = ON", "gtid_mode = ON"}
	if s.Replica {
		all = append(all, "read_only = ON", "super_read_only = ON")
	}
	if s.Replica && s.configured() && (s.lacksID() || s.option("server_id") == "") {
		all = append(all, "server_id = @@GLOBAL.server_id") // that of the scratch server is random
	}
	return all
}
