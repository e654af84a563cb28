package scratch

import (
	"context"
	"slices"

	"kingbus/internal/mysql/instance"
)

// Lacks returns the libraries of the Needed plugins that the installation does not have. parent is that of a
// temporary directory.
func (p Program) Lacks(ctx context.Context, o Owner, parent string, original instance.Libraries) ([]string, error) {
	here, err := p.installation(ctx, o, parent)
	var lacking []string
	for _, name := range original.Needed() {
		if library := original[name]; !here.has(library) && !slices.Contains(lacking, library) {
			lacking = append(lacking, library)
		}
	}
	return lacking, err
}

// pluginOptions returns the options that load and disable plugins.
func (s *Server) pluginOptions(here installation) (args []string) {
	var libraries []string
	for _, name := range s.cfg.Plugins.Needed() {
		libraries = append(libraries, s.cfg.Plugins[name])
	}
	libraries = append(libraries, instance.UsualLibraries...)
	for i, library := range libraries {
		if here.has(library) && slices.Index(libraries, library) == i {
			args = append(args, "--plugin-load-add="+library)
		}
	}
	prefix := "--loose-"
	if s.cfg.Program.MariaDB() {
		prefix, args = "--loose-plugin-", append(args, "--plugin-maturity=unknown")
	}
	for _, name := range instance.DisabledPlugins {
		args = append(args, prefix+optionName(name)+"=OFF")
	}
	return args
}

// Inactive returns the Needed plugins that the server could not load or start.
func (s *Server) Inactive(ctx context.Context, c instance.Querier) ([]string, error) {
	active, err := instance.ReadPlugins(ctx, c)
	return slices.DeleteFunc(s.cfg.Plugins.Needed(), active.Has), err
}
