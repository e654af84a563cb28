package past

// loginTraits write at each login. An account that does not skip that gets no session at a replica, and needs an
// acknowledgement for one at the source. Comments stand for spaces, which would end the option.
var loginTraits = []trait{
	{name: "login-audit", on: both, uses: "format upstream semi-sync filter", named: "init_connect",
		args: "--init-connect=INSERT/**/INTO/**/audit.logins/**/VALUES(UUID());COMMIT",
		local: "CREATE DATABASE audit; CREATE TABLE audit.logins (id CHAR(36) PRIMARY KEY); " +
			"GRANT INSERT ON audit.* TO repl"},
}
