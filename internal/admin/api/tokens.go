package api

import (
	"time"

	"kingbus/internal/settings/token"
)

// The operations on the tokens of the API.
var (
	OpListTokens = read[Tokens]("GET /api/v1/tokens", "listTokens", MayLook,
		"The named tokens without their secrets, and whether the shared tokens are valid")
	OpCreateToken = exchange[NewToken, CreatedToken]("POST /api/v1/tokens", "createToken", MayChange,
		"Create a named token. Only this response has its secret",
		takes("a token"))
	OpRevokeToken = action("DELETE /api/v1/tokens/{name}", "revokeToken", MayChange,
		"Revoke a named token, and end its sessions of the console")
	OpChangeSharedTokens = change[SharedTokens]("PATCH /api/v1/shared-tokens", "changeSharedTokens", MayChange,
		"Turn the shared tokens on or off, on all nodes",
		takes("a state of the shared tokens"))
)

// ProofHeader has a second secret, which counts if the request has a shared token that may be turned off. A
// command on a node sends the node's local token. `kingbus join` sends the claim with which it has redeemed its
// join token. So neither has to know the state of the shared tokens, or the version of the node.
const ProofHeader = "Kingbus-Proof"

// SharedTokens says which of the tokens in the files of the nodes are valid.
type SharedTokens struct {
	// Shared is "on" for both tokens, "read-only" for only the read-only token, or "off".
	Shared token.Sharing `json:"shared"`
}

// Tokens lists the tokens that a node knows.
type Tokens struct {
	SharedTokens
	Tokens []token.NamedToken `json:"tokens"`
	// Now is the node's time, by which tokens expire.
	Now time.Time `json:"now"`
}

// NewToken is the body of a request that creates a named token.
type NewToken struct {
	Name string `json:"name"`
	// ReadOnly allows only the status, metrics and lists.
	ReadOnly bool `json:"read_only,omitempty"`
	// Seconds is how long the token is valid. 0 means until it is revoked.
	Seconds uint32 `json:"seconds,omitempty"`
}

// CreatedToken is a new token.
type CreatedToken struct {
	token.NamedToken
	// Token is the secret, for the header Authorization.
	Token string `json:"token"`
}
