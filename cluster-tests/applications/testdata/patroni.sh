# Usage: bash patroni.sh CONFIGURATION NAME URL NUMBER
# Runs a PostgreSQL primary under Patroni, and prints events as appload.Survivor does. NUMBER selects its ports.
set -e
for dir in /usr/lib/postgresql/*/bin; do PATH=$dir:$PATH; done

# The user postgres cannot enter the test's directory. Only this process and its children see the mount.
mount -t tmpfs none /var/lib/postgresql
install -m 644 "$1" "$HOLDFAST_CA_FILE" /var/lib/postgresql
cd /var/lib/postgresql

# PostgreSQL is killed at the end, and would leave its shared memory in the host's /dev/shm.
mount -t tmpfs none /dev/shm

export HOME=$PWD PATRONI_NAME=pg PATRONI_NAMESPACE=app/lock PATRONI_SCOPE=$2
export PATRONI_CONSUL_URL=$3 PATRONI_CONSUL_CACERT=$PWD/${HOLDFAST_CA_FILE##*/} PATRONI_CONSUL_TOKEN=$HOLDFAST_TOKEN
export PATRONI_SUPERUSER_PASSWORD=test PATRONI_REPLICATION_PASSWORD=test PATRONI_POSTGRESQL_DATA_DIR=$PWD/data
export PATRONI_POSTGRESQL_LISTEN=127.0.0.1:$((5400 + $4)) PATRONI_RESTAPI_LISTEN=127.0.0.1:$((5500 + $4))
setpriv --reuid postgres --regid postgres --clear-groups patroni patroni.yaml 2>&1 |
	sed -u -e 's/.*the leader with the lock$/put ok\nlock ok/' -e 's/.*[Dd]emot/lock error &/'
