package guides

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestReverseProxyGuide puts a real nginx with the guide's configuration in front of a cluster from holdfast init.
func TestReverseProxyGuide(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	requireTools(t, "curl", "nginx", "openssl")
	page, err := os.ReadFile("../../docs/operate/reverse-proxy.md")
	if err != nil {
		t.Fatal(err)
	}
	proxy := harness.FreePort(t)
	// The blocks become here-documents, in which the shell fills in the voters' addresses.
	localize := strings.NewReplacer("$", `\$`, "/etc/nginx/", "", "192.0.2.10", "127.0.0.1", "listen 443", "listen "+proxy,
		"10.0.0.1:8501", "${n1#*//}", "10.0.0.2:8501", "${n2#*//}", "10.0.0.3:8501", "${n3#*//}")
	blocks := map[string]string{}
	for _, m := range fencedBlock.FindAllStringSubmatch(string(page), -1) {
		blocks[m[1]] += localize.Replace(m[2])
	}
	runInitScript(t, "proxy="+proxy+`
holdfast init --out cluster --voter n1=10.0.0.1 --voter n2=10.0.0.2 --voter n3=10.0.0.3
export HOLDFAST_MAX_VALUE=4MiB
start n1 n2 n3
. cluster/admin.env
for at in $n1 $n2 $n3; do eventually holdfast kv put --http-addr $at a b; done

tee -a {cluster,"$top"/hosts}/n?/holdfast.yaml <<END
`+blocks["yaml"]+`END
for n in n1 n2 n3; do
	eventually grep 'WARN.*restart.*kv.example.com' "$top/$n.log"
	kill $(cat $n.pid) && wait $(cat $n.pid)
	start $n
	eventually holdfast kv put --http-addr ${!n} a b
done

cp cluster/ca.pem .
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kv.example.com -keyout kv.key -out kv.crt
cat > nginx.conf <<END
daemon off; master_process off; pid nginx.pid;
events {}
http {
access_log off;
$(printf '%s_temp_path tmp;' client_body proxy fastcgi uwsgi scgi)
proxy_read_timeout 1s; # stands in for the default of a minute
`+blocks["nginx"]+`}
END
url=https://kv.example.com
call() { curl -fsSN -m 60 --cacert kv.crt --connect-to ::$proxy -H "Authorization: Bearer $HOLDFAST_TOKEN" "$url$1" "${@:2}"; }
# save ORIGIN SITE VALUE writes a key as a browser does.
save() { call /v1/kv/app/a -X PUT -H "Origin: $1" -H "Sec-Fetch-Site: $2" --data-binary "$3"; }
serve() { nginx -p "$PWD" -c nginx.conf -e stderr & eventually call /ui/ -o /dev/null; }
check_saves() {
	for n in n1 n2 n3; do save $url same-origin $1; done
	fails 403 save https://other.example cross-site forged
	fails 403 save $url:3000 same-site forged
	fails 403 save https://rebound.example same-origin forged
	test "$(holdfast kv get app/a)" = $1
}
serve
check_saves first

index=$(call /v1/kv/app/a -i | grep -i ^x-consul-index | tr -dc 0-9)
call "/v1/kv/app/a?raw&index=$index" > blocked &
call '/v1/changes/app/?stream&init' > stream &
eventually grep app/a stream
test "$(call "/v1/kv/app/a?raw&index=$index&wait=2s")" = first
save $url same-origin second
eventually grep second blocked
call /v1/kv/app/new -X PUT -d value
eventually grep app/new stream

head -c 3000000 /dev/urandom > large
save $url same-origin @large
call '/v1/kv/app/a?raw' | cmp - large

# Saving also works with nginx's default Host header, which names the upstream.
pid=$(cat nginx.pid) && kill $pid && wait $pid
sed -i.old '/proxy_set_header Host/d' nginx.conf
serve
check_saves third

# A reload withdraws a name that the node started with.
sed -i.old /^http-names/d "$top"/hosts/n?/holdfast.yaml
eventually fails 403 save $url same-origin fourth
`)
}
