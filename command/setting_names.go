package command

import "github.com/holdfast-db/holdfast/command/siterules"

// SettingACLMode names the setting that holds the cluster's ACLSetting. It exists only in a cluster
// that has tokens, or whose keys a voter protects until it has some. Earlier versions ignore it.
const SettingACLMode = SettingsOfTokens + "mode"

// SettingACLBootstrap names the setting that exists once a cluster of any version has tokens.
const SettingACLBootstrap = SettingsOfTokens + "bootstrap"

// SettingsOfCoverage is the name prefix of the settings that hold a backupcoverage.CoverageRecord. There is one
// setting for each journal, under the journal's name, and one for history. The prefix is not under
// SettingsOfBackups, because released versions would mistake a record there for a second backup. A
// restore does not change these settings.
const (
	SettingsOfCoverage     = "coverage/"
	SettingHistoryCoverage = SettingsOfCoverage + ".history" // no journal's name begins with a dot
)

// SettingsOfEdges is the prefix of the settings that hold each EdgeRecord under its Name.
const SettingsOfEdges = SettingsOfSites + "edge/"

// The names of the settings for backups and journals. A restore does not change them, because a
// cluster that is restored from a copy must not write into the backup of the original.
const (
	SettingsOfBackups  = "backup/"
	SettingBackup      = SettingsOfBackups + "settings"
	SettingsOfJournals = SettingsOfBackups + "journal/"
)

// SettingRequiredJournals holds a JSON list of JournalRequirement, ordered by prefix. It needs ProtocolFleets.
const SettingRequiredJournals = SettingsOfBackups + "required"

// A promotion or a disk revert may lose a restriction that a Witness still enforces. The leader then records it
// in one of these settings, until an operator makes the choice again. Unless the witness is trusted,
// a mode or a subset binds only the learner that has reported it, or the edges of the reporting site.
const (
	SettingsOfKept = SettingsOfSites + "kept/"
	// SettingsOfKeptModes holds each KeptMode.
	SettingsOfKeptModes = SettingsOfKept + "mode/"
	// SettingsOfKeptSubsets holds, by site, a Subset beyond which its edges get no keys.
	SettingsOfKeptSubsets = SettingsOfKept + "subset/"
)

// SettingLockPause holds a [LockPause] as JSON. A restore never copies it from a snapshot file, but
// derives a new one.
const SettingLockPause = "lock-pause"

// SettingsOfLockouts and SettingsOfJoinTokens are prefixes of setting names. The first holds each
// Lockout, as LockoutSetting describes, and the second each JoinTokenRecord under its ID.
const (
	SettingsOfLockouts   = "sites/lockout/"
	SettingsOfJoinTokens = "sites/join/"
)

// SettingsOfLogins is the prefix of the ACL settings that hold auth methods, binding rules, and the
// index of the tokens that logins have created.
const SettingsOfLogins = SettingsOfTokens + "auth/"

// SettingLostSecurity names the setting that holds LostSecurity.
const SettingLostSecurity = SettingsOfSites + "lost-security"

// The names of the settings for jobs and mirrors. They describe work that is running now, so a
// restore does not change them.
const (
	SettingsOfMoves = "move/"
	// SettingMirrors holds the list of all mirrors whose target is this cluster.
	SettingMirrors = SettingsOfMoves + "mirrors"
	// SettingReleasedMirrors lists the last MaxMirrors mirrors that this cluster has released as their target.
	SettingReleasedMirrors = SettingsOfMoves + "released"
	// SettingEndedJobs lists the last removed jobs that a later job could undo by mistake.
	SettingEndedJobs = SettingsOfMoves + "ended"
	// SettingsOfJobs holds each job under its ID, and SettingsOfOutcomes the job's outcome. The
	// outcome is written by the node that ran the job, which may be a learner.
	SettingsOfJobs     = SettingsOfMoves + "jobs/"
	SettingsOfOutcomes = SettingsOfMoves + "outcomes/"
)

// SettingsOfQuotas holds the QuotaLimits of each quota, as JSON, under its prefix.
const SettingsOfQuotas = "quota/"

// SettingsOfReadmissions and SettingsOfExpiredNodes are prefixes of setting names. The first holds
// each Readmission, as ReadmissionSetting describes, and the second each ExpiredNode under its Name.
// Earlier versions ignore both, and renew no expired certificate.
const (
	SettingsOfReadmissions = SettingsOfSites + "readmit/"
	SettingsOfExpiredNodes = SettingsOfSites + "expired/"
)

// SettingsOfRollouts is the prefix of the settings that hold rollouts, their sites and their versions.
const SettingsOfRollouts = "rollouts/"

// SettingsOfSchemas holds the SchemaRules of each schema, as JSON, under MATCH/PREFIX. They need ProtocolFleets.
const SettingsOfSchemas = "schema/"

// SettingsOfTokens is the prefix of the names of all ACL settings. SettingsOfUses is the prefix of
// the ACL settings that record when each token was last used.
const (
	SettingsOfTokens = "acl/"
	SettingsOfUses   = SettingsOfTokens + "use/"
)

// The prefixes of the ACL settings of which each token has its own. Package acl describes them.
const (
	SettingsOfSecrets     = SettingsOfTokens + "token/"
	SettingsOfAccessors   = SettingsOfTokens + "accessor/"
	SettingsOfExpiries    = SettingsOfTokens + "expiry/"
	SettingsOfLoginTokens = SettingsOfLogins + "token/"
)

// SettingAnonymousToken holds the anonymous token, once that has been changed.
const SettingAnonymousToken = SettingsOfSecrets + "2f183a4e64493af3f377f745eda502363cd3e7ef6e4d266d444758de0a85fcc8"

// SettingsOfSiteLabels is the prefix of the settings that hold the Labels of each site, as JSON,
// under the site's name. The setting remains when the last label is removed, so that a restore
// cannot bring the labels back.
const SettingsOfSiteLabels = SettingsOfSites + "labels/"

// The names of the settings for remote sites. A restore only adds settings that the cluster lacks,
// so that an old snapshot file cannot lift a restriction.
const (
	SettingsOfSites = "sites/"
	// SettingsOfSitePolicies holds each SitePolicy under its Site. An empty value marks a policy
	// that was removed.
	SettingsOfSitePolicies = siterules.SettingPrefix
	// SettingSiteRulesVersion names a setting that changes with every site policy and label, so that
	// such a change can be made conditional on all the others.
	SettingSiteRulesVersion = SettingsOfSites + "rules-version"
)

// SettingsOfKeyChoices records when an operator last chose the keys of a site or a selector. After a recovery,
// this tells a withdrawn prefix from one whose grant was lost.
const SettingsOfKeyChoices = SettingsOfSites + "keys/"

// SettingsOfSiteChoices is the part of SettingsOfKeyChoices for single sites.
const SettingsOfSiteChoices = SettingsOfKeyChoices + "s/"

// SettingAutopilot names the setting that holds an Autopilot as JSON.
const SettingAutopilot = "autopilot"

// SettingCompacted names the setting that holds the revision, in decimal, of the last compaction that an operator asked for.
// Nothing reads it. A compaction has no revision of its own, so a node confirms one by applying this setting.
const SettingCompacted = "compacted"

// SettingAuthorities names the setting that holds an Authorities as JSON. Only a cluster with a secret has it.
const SettingAuthorities = "authorities"

// SettingTLS names the setting that decides whether connections between nodes require TLS.
const SettingTLS = "tls"
