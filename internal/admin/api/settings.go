package api

import (
	"kingbus/internal/settings/config"
	"kingbus/internal/settings/variable"
	"kingbus/internal/storage/archive/upload"
)

// The operations on settings and accounts.
var (
	OpListSettings = read[[]config.Given]("GET /api/v1/settings", "listSettings", MayChange,
		"The settings with which this node has started, and where each comes from; without passwords")
	OpListVariables = read[[]variable.Shown]("GET /api/v1/variables", "listVariables", MayLook,
		"The variables that apply to all nodes and can be changed, with their names in SHOW VARIABLES")
	OpChangeVariables = change[VariablesChange]("PATCH /api/v1/variables", "changeVariables", MayChange,
		"Change or reset variables on all nodes (SET PERSIST, RESET PERSIST)",
		takes("a change of variables"))
	OpPreviewRetention = exchange[VariablesChange, upload.Expiring]("POST /api/v1/variables/preview",
		"previewRetention", MayLook, "What a change of variables would remove from the archive within an hour",
		takes("a change of variables"), internal)
	OpListUsers = read[[]User]("GET /api/v1/users", "listUsers", MayLook,
		"The accounts")
	OpCreateUser = change[UserChange]("POST /api/v1/users", "createUser", MayChange,
		"Create an account, which by default requires TLS",
		takes("an account"))
	OpChangeUser = change[UserChange]("PATCH /api/v1/users/{user}/{host}", "changeUser", MayChange,
		"Change an account (ALTER USER, GRANT, REVOKE)",
		takes("an account"))
	OpDropUser = action("DELETE /api/v1/users/{user}/{host}", "dropUser", MayChange,
		"Drop an account, and end its sessions (DROP USER)")
	OpCheckGrants = read[GrantsCheck]("GET /api/v1/users/{user}/{host}/check", "checkGrants", MayLook,
		"Compare the table grants of an account with the tables of the source")
	OpReadsSQL = exchange[None, ReadsSQL]("POST /api/v1/users/{user}/{host}/reads-sql", "readReadsSQL", MayChange,
		"The statements that create the MySQL user of an account, with its password")
)

// VariablesChange changes several variables. Either all changes are applied, or none.
type VariablesChange struct {
	// Set has new values by name, in the format of the list of variables.
	Set map[string]string `json:"set,omitempty"`
	// Reset names variables that each node takes from its own settings again.
	Reset []string `json:"reset,omitempty"`
	// Confirm lets a shorter retention of the archive apply at once. Otherwise, it waits for an hour.
	Confirm bool `json:"confirm,omitempty"`
}

// User is an account as the API shows it.
type User struct {
	User       string   `json:"user"`
	Host       string   `json:"host"`
	Plugin     string   `json:"plugin"`
	Privileges []string `json:"privileges"`
	RequireTLS bool     `json:"require_tls"`
	Locked     bool     `json:"locked"`
	// OfNode is true for an account from the settings of this node, which the cluster does not
	// have.
	OfNode bool `json:"of_node"`
	// Tables limits REPLICATION SLAVE. Each is DATABASE.* or DATABASE.TABLE.
	Tables []string `json:"tables,omitempty"`
	// ReadsUser is the account's own MySQL user for forwarded reads.
	ReadsUser string `json:"reads_user,omitempty"`
	// OldPassword is true while a retained password is valid, too.
	OldPassword bool `json:"old_password,omitempty"`
}

// AllTables in UserChange.Tables gives an account the whole binlog.
const AllTables = "*.*"

// GrantsCheck compares the table grants of an account with the tables of the source.
type GrantsCheck struct {
	// Unmatched has the grants that match no table.
	Unmatched []string `json:"unmatched,omitempty"`
	// Unknown is why the tables of the source could not be read.
	Unknown string `json:"unknown,omitempty"`
}

// ReadsSQL has statements for the source.
type ReadsSQL struct {
	Statements []string `json:"statements"`
	// Unlogged means that they stay out of the binlog, so each replica needs them, too.
	Unlogged bool `json:"unlogged,omitempty"`
}

// UserChange is the body of a request that creates or changes an account. Omitted fields stay as
// they are. A new account needs a password or a hash, and requires TLS unless RequireTLS is false.
type UserChange struct {
	User       string    `json:"user,omitempty"` // only for a new account
	Host       string    `json:"host,omitempty"` // only for a new account; "" means %
	Plugin     string    `json:"plugin,omitempty"`
	Password   string    `json:"password,omitempty"`
	Hash       string    `json:"hash,omitempty"` // a hash in MySQL's format, instead of the password
	Privileges *[]string `json:"privileges,omitempty"`
	RequireTLS *bool     `json:"require_tls,omitempty"`
	Locked     *bool     `json:"locked,omitempty"`
	// Tables grants REPLICATION SLAVE on exactly these: DATABASE.* or DATABASE.TABLE, or only *.* for all.
	Tables *[]string `json:"tables,omitempty"`
	// ReadsUser is the account's own MySQL user for forwarded reads. "" removes it.
	ReadsUser *string `json:"reads_user,omitempty"`
	// ReadsPassword is the password of that user. By default, a new user gets a random one.
	ReadsPassword string `json:"reads_password,omitempty"`
	// RetainCurrentPassword keeps the current password valid beside the new one.
	RetainCurrentPassword bool `json:"retain_current_password,omitempty"`
	// DiscardOldPassword removes a retained password.
	DiscardOldPassword bool `json:"discard_old_password,omitempty"`
}
