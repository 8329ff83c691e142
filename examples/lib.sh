# Shared helpers. Each example runs in a copy of its directory with its own cluster, and cleans up afterwards.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
PATH=$root/bin:$PATH:$root/bin/tools
PORT=${EXAMPLE_PORT:-30500} # the first of 50 ports
N1=127.0.0.1:$PORT N2=127.0.0.1:$((PORT + 1)) N3=127.0.0.1:$((PORT + 2)) EAST=127.0.0.1:$((PORT + 3))

# Keep the examples from reaching your own clusters or checking for updates.
unset "${!HOLDFAST_@}" "${!CONSUL_@}" "${!VAULT_@}" "${!PATRONI_@}" "${!TF_@}" "${!PG@}"
export HOLDFAST_HTTP_ADDR=$N1 CONSUL_HTTP_ADDR=$N1 CHECKPOINT_DISABLE=1

say() { printf '== %s\n' "$*"; }

# need exits with status 77 unless the given programs are installed.
need() {
	for program; do
		command -v "$program" >/dev/null || { echo "skipped: $program is not installed"; exit 77; }
	done
}

# background NAME COMMAND... runs until the example ends, and logs to NAME.log.
background() {
	"${@:2}" >>"$1.log" 2>&1 &
	started="$! $started"
}

stop() {
	started=$(printf '%s\n' $started | grep -vx "$1" || true)
	kill "$1" 2>/dev/null || true
	for _ in {1..600}; do kill -0 "$1" 2>/dev/null && sleep 0.1 || break; done
	kill -KILL "$1" 2>/dev/null || true
	wait "$1" 2>/dev/null || true
}

# expect PATTERN COMMAND... repeats the command until a line of its output matches, and shows that line.
expect() {
	local output deadline=$((SECONDS + 180))
	until output=$("${@:2}" 2>&1 || true); grep -E -- "$1" <<<"$output"; do
		((SECONDS < deadline)) || { echo "${*:2}: expected $1, got: $output" >&2; return 1; }
		sleep 0.3
	done
}

finish() {
	[ $? = 0 ] || tail -n 20 ./*.log >&2
	for pid in $started; do stop "$pid"; done
	rm -rf "$work"
}

# start_cluster [FLAG...] passes the flags to holdfast dev.
start_cluster() {
	[ -x "$root/bin/holdfast" ] || make -s -C "$root" build
	work=$(mktemp -d /tmp/holdfast-example.XXXXXX) started=
	cp "$(dirname "$0")"/* "$work"
	cd "$work"
	trap finish EXIT
	say "starting a cluster with three voters at the home site, and learners at the sites east and west"
	background cluster holdfast dev --http-port "$PORT" --raft-port $((PORT + 10)) "$@"
	expect '^e1 ' holdfast dev status >/dev/null
	if [[ $* = *--acl* ]]; then export HOLDFAST_TOKEN=$(expect . sh -c 'cat holdfast-dev/acl-token 2>/dev/null'); fi
	for node in "$N1" "$N2" "$EAST"; do expect '^Ready +yes' holdfast status --http-addr "$node" >/dev/null; done
}
