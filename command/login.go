package command

// SettingsOfLogins is the prefix of the ACL settings that hold auth methods, binding rules, and the
// index of the tokens that logins have created.
const SettingsOfLogins = SettingsOfTokens + "auth/"

// Login is a request to log in or out. Every node passes it to the leader, which verifies the
// credentials itself, because learners and edges are not trusted to create or delete tokens. It is
// never stored or logged.
type Login struct {
	// AuthMethod names the auth method that verifies BearerToken, which is a JWT.
	AuthMethod, BearerToken string `json:",omitempty"`
	// Meta is added to the description of the new token.
	Meta map[string]string `json:",omitempty"`
	// Logout, if not empty, is the secret of the token to delete. The other fields are then ignored.
	Logout string `json:",omitempty"`
	// Site is the site of the node that received the login. A member sets it only for an edge that it
	// feeds, from the edge's link. The leader verifies that, and otherwise sets it to the member's site.
	Site string `json:",omitempty"`
	// RefusesSiteRoot is set if the client has not named the receiving node's site as its own. The leader then
	// creates no token with {site} in its root prefix. It only describes the token, so that the node can explain the refusal.
	RefusesSiteRoot bool `json:",omitempty"`
	// RefusesSiteScope does the same for a token that would be bound to the site. It is set if the client
	// has named another site, or has failed over before it learned its own.
	RefusesSiteScope bool `json:",omitempty"`
}

// The scopes of the tokens that an auth method creates.
const (
	TokenScopeCluster = "cluster" // valid at every site
	TokenScopeSite    = "site"    // valid only at the site of the login
)
