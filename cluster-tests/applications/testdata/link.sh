# Usage: bash link.sh BINARY NAME ADDRESSES
# Holds a lock and writes once a second with the CLI, and prints events as appload.Survivor does.
# Once the file "value" exists, it writes its contents and reads them back.
holdfast=$1 name=$2
export HOLDFAST_HTTP_ADDR=$3

# kv VERB ARGUMENT... runs a command on the application's key.
kv() {
	if output=$("$holdfast" kv "$1" "app/beat/$name" "${@:2}" 2>&1 >/dev/null); then
		echo "$1 ok"
	elif [[ $1 = put && $output = *'no Holdfast node responded'* ]]; then
		echo "$1 unsent $output"
	else
		echo "$1 error $output"
	fi
}

{
	"$holdfast" lock "app/lock/$name" -- sh -c 'echo lock ok; exec sleep infinity'
	echo lock error exited
} &
while sleep 1; do
	if [ -e value ]; then
		kv put @value
		kv get
	else
		kv put x
	fi
done
