package doctor

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// kind declares a problem that only doctor can see. No node reports it, so it has no alert.
func kind(code string, severity command.Severity, area, summary, remedy string) condition.Kind {
	return condition.Kind{Code: code, Severity: severity, Area: area, Summary: summary, Remedy: remedy}
}

// The problems of this host.
var (
	badSettings = kind("host_settings_invalid", critical, "settings", "a node would not start with these settings and this shell's variables",
		"export the node's variables, such as those in holdfast.env, then run holdfast agent --validate --config FILE to see the reason")
	unsynchronized = kind("host_clock_unsynchronized", note, "clocks", "the clock is not synchronised", "run chrony or systemd-timesyncd")
	badDisk        = kind("host_disk_unsuitable", warning, "disks", "the data directory may be unusable",
		"put data-dir on a local disk or a block volume with enough space, and run doctor as the node's user")
	exposedSecret  = kind("host_secret_exposed", warning, "certificates", "all users can read a secret", "run chmod o-r on the file")
	badCredentials = kind("host_credentials_invalid", critical, "certificates", "the cluster secret or the certificate is unusable",
		"install the correct files, or run doctor as the node's user")
	expiringCertificate = kind("host_certificate_expiring", warning, "certificates", "the certificate expires soon", "replace the certificate files")
	cannotListen        = kind("host_cannot_listen", critical, "ports", "a node could not listen on its address",
		"choose an address of this host; if another program listens there, stop it or choose another port")
	cannotJoin = kind("host_cannot_join", warning, "ports", "a join address does not respond",
		"start that node, open the firewall, or correct the join setting")
	issuerUnreachable = kind("host_issuer_unreachable", warning, "access", "this host cannot fetch the auth method's signing keys",
		"check the issuer and its URL; logins fail if a new leader cannot fetch the keys either")
	fewOpenFiles = kind("host_open_files_low", warning, "limits", "the limit on open files is low", "raise ulimit -n")
)

// The problems of the connections to the nodes. The remedies of the first two depend on the error.
var (
	noVoter = kind("no_voter_responds", critical, "members", "no voter responds to this host",
		"if the voters are lost for good, run holdfast recover")
	notChecked = kind("node_not_checked", warning, "ports", "cannot check the node", "start the node, or correct its address in --http-addr")
	denied     = kind("check_denied", warning, "access", "doctor is not allowed to inspect this node",
		"set --token or HOLDFAST_TOKEN to a token that has agent read and operator read permission")
	notServing   = kind("node_not_serving", critical, "copies", "the node is not ready", "read the node's log")
	otherCluster = kind("clusters_differ", critical, "members", "the node belongs to a different cluster",
		"check --http-addr, and the node's --join and --bootstrap-expect")
	twoHomes = kind("two_homes", critical, "members", "two home sites both take writes, and their data is diverging",
		"stop the voters of the home that you give up; holdfast rejoin then saves their writes for holdfast recover")
	clockDiffers = kind("host_clock_differs", warning, "clocks", "the node's clock differs from this host's",
		"run NTP on both hosts, because the expiry of certificates and tokens depends on the clock")
	unusedAddress = kind("address_unused", note, "ports", "no member of the recovered cluster has this address",
		"remove it from --http-addr; holdfast init add --voter updates admin.env")
	partlyChecked = kind("partly_checked", note, "members", "some checks were skipped",
		"run doctor again when a leader responds and all nodes are upgraded")
)

// The hints about a setup that may be intended.
var (
	fewVoters = kind("hint_few_voters", note, "quorum", "the cluster cannot survive the loss of a voter",
		"run three or five voters; holdfast init add --voter prepares one")
	noTLS    = kind("hint_no_tls", note, "certificates", "traffic between nodes is not encrypted", "start the nodes with --tls auto")
	noBackup = kind("hint_no_backup", note, "backups", "no backup or journal is configured",
		"run holdfast backup set --to LOCATION, unless you save snapshot files regularly")
)
