package command

// settingTable declares every cluster setting. A name that ends with a slash or a star is a prefix. A row
// inherits the rules that it leaves out from the closest prefix above it, so a plain setting needs only
// its name, and a protocol version if older versions must not ignore it.
var settingTable = inheritRules([]SettingRules{
	{Name: "*", Writer: ByOperator, Restore: RestoreReplaces, Edges: ToNoEdges, caching: cached},

	{Name: SettingAutopilot},
	{Name: SettingCompacted, Edges: ToAllEdges, caching: uncached},
	{Name: SettingTLS, Restore: RestoreKeeps, rebuildTakes: requiresTLS, Edges: ToAllEdges},
	{Name: SettingAuthorities, Restore: RestoreKeeps, rebuildTakes: anyValue},
	{Name: SettingLockPause, Restore: RestoreDerives, Edges: ShapesCatalogs},
	{Name: SettingsOfQuotas, protocolOf: protocolOfQuota},
	{Name: SettingsOfSchemas, protocol: ProtocolFleets, Writer: ByOperatorSingly},
	{Name: SettingsOfRollouts, protocol: ProtocolFleets, caching: uncached},
	{Name: SettingsOfRollouts + "record/", protocolOf: protocolOfRollout},

	{Name: SettingsOfTokens, protocolOf: protocolOfPerSite, Edges: ToEdgesWithTokens},
	{Name: SettingACLMode, protocolOf: protocolOfACLMode, Restore: RestoreReconciles},
	{Name: SettingsOfTokens + "policy/", Loss: SettingLoss{Noun: "ACL policy"}},
	{Name: SettingsOfTokens + "role/", Loss: SettingLoss{Noun: "ACL role"}},
	{Name: SettingsOfSecrets, protocolOf: protocolOfToken, caching: cachedPerToken, Loss: SettingLoss{Noun: "ACL token"}},
	{Name: SettingAnonymousToken, caching: cached, Loss: SettingLoss{Restricts: true}}, // valid even without its setting
	{Name: SettingsOfAccessors, caching: cachedPerToken},
	{Name: SettingsOfExpiries, Edges: ToNoEdges, caching: cachedPerToken},
	{Name: SettingsOfUses, Writer: ByAnyNode, Edges: ToNoEdges, caching: uncached},
	{Name: SettingsOfLogins, protocolOf: protocolOfLogin, Edges: ToNoEdges},
	{Name: SettingsOfLogins + "method/", Loss: SettingLoss{Noun: "auth method"}},
	{Name: SettingsOfLogins + "rule/", Loss: SettingLoss{Noun: "binding rule"}},
	{Name: SettingsOfLoginTokens, caching: cachedPerToken},

	{Name: SettingsOfBackups, Restore: RestoreKeeps},
	{Name: SettingBackup + "*", Loss: SettingLoss{Noun: "backup settings", Restricts: true}},
	{Name: SettingBackup, Writer: ByACLManager}, // a backup contains all tokens
	{Name: SettingRequiredJournals + "*", Loss: SettingLoss{Noun: "backup requirements", Restricts: true}},
	{Name: SettingRequiredJournals, protocol: ProtocolFleets, rebuildTakes: anyValue, Loss: SettingLoss{WithValue: true}},
	{Name: SettingsOfCoverage, Restore: RestoreKeeps},

	{Name: SettingsOfMoves, Restore: RestoreKeeps},
	{Name: SettingMirrors, Edges: ShapesCatalogs},
	{Name: SettingsOfJobs, Writer: ByJobOperator},
	{Name: SettingEndedJobs, Writer: ByJobOperator},
	{Name: SettingsOfOutcomes, Writer: ByJobRunner},

	{Name: SettingsOfSites, Restore: RestoreMerges, Edges: ShapesCatalogs},
	{Name: SettingsOfEdges, Edges: ToEdgesOfSite},
	{Name: SettingsOfJoinTokens, Edges: ToEdgesOfSite, Loss: SettingLoss{Noun: "join token", Restricts: true}},
	{Name: SettingsOfLockouts, Edges: ToAllEdges, Loss: SettingLoss{Noun: "lockout", Restricts: true, WithValue: true}},
	{Name: SettingsOfSiteLabels, protocol: ProtocolFleets, Writer: ByOperatorSingly, Loss: SettingLoss{Noun: "labels of site", Restricts: true}},
	{Name: SettingsOfSitePolicies, protocolOf: protocolOfSitePolicy, Loss: SettingLoss{Noun: "site policy", Restricts: true, WithValue: true}},

	// Nothing reads these settings, but every version must restore them alike.
	{Name: SettingsOfSites + "proofs-required", Restore: RestoreKeeps},
	{Name: "safeguards*", Restore: RestoreKeeps},
})

func requiresTLS(value []byte) bool { return string(value) == TLSRequired }
