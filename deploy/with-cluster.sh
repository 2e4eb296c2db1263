#!/usr/bin/env bash
# Runs a command beside three fresh servers with TLS and tokens, which $CARILLON_URL, _ADDR, _TLS and _TOKEN lead to.
#   deploy/with-cluster.sh BINARY COMMAND...
set -euo pipefail
binary=$1
shift
dir=$(mktemp -d -t carillon-XXXXXX)
pids=()
trap 'kill "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$dir"' EXIT

"$binary" cert "$dir/certs" --nodes n1,n2,n3 >/dev/null
head -c 24 /dev/urandom | base64 >"$dir/token"
base=${BASE_PORT:-17900}
at() { echo "127.0.0.1:$((base + $1))"; }
mkfifo "$dir/ready"
exec 3<>"$dir/ready"
for i in 1 2 3; do
  "$binary" server --id "n$i" --dir "$dir/n$i" --client "$(at "${i}0")" --peer "$(at "${i}1")" --gossip "$(at "${i}2")" --http "$(at "${i}3")" \
    --join "$(at 12)" --bootstrap-expect 3 --tls "$dir/certs/n$i" --auth --admin-token-file "$dir/token" --timeouts 4 --log-level error >&3 &
  pids+=($!)
done
timeout 60 head -n 3 <&3 >/dev/null # each prints one line when it is ready

CARILLON_URL="https://$(at 13),https://$(at 23),https://$(at 33)" CARILLON_ADDR=$(at 10) CARILLON_TLS=$dir/certs CARILLON_TOKEN=$(cat "$dir/token") "$@"
