# Usage: bash app.sh BINARY NAME ADDRESSES
# Writes, watches, pulls and holds a lock with the CLI, and prints events as appload.Survivor does.
holdfast=$1 name=$2
export HOLDFAST_HTTP_ADDR=$3

# events ACTIVITY turns a command's output into events.
events() {
	while read -r line; do
		if [[ $line =~ \"Value\":\"([^\"]*) ]]; then
			echo "$1 ok $(base64 -d <<<"${BASH_REMATCH[1]}")"
		elif [[ ${line,,} =~ warn|error ]]; then
			echo "$1 error $line"
		else
			echo "$1: $line"
		fi
	done
	echo "$1 error exited"
}

"$holdfast" kv watch --init --json app/config/ 2>&1 | events watch &
"$holdfast" kv pull --watch app/config/ "$name" --reload "echo pull ok \$(cat '$PWD/$name/n') >/proc/$$/fd/1" 2>&1 | events pull &
{
	"$holdfast" lock "app/lock/$name" -- sh -c 'echo lock ok; exec sleep infinity'
	echo lock error exited
} &
while sleep 1; do
	if output=$("$holdfast" kv put "app/beat/$name" x 2>&1); then
		echo put ok
	else
		echo "put error $output"
	fi
done
