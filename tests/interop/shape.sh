# shellcheck shell=bash disable=SC2154,SC2034 # Sourced by tests/interop/run, which owns the other variables.
# Extends a cluster of one broker to the shape that --masters and --entrance ask for.
shape_pids=()

extend_cluster() {
  local name names=(broker-b broker-c broker-d)
  local grpc=$((broker_port + 2))
  for name in "${names[@]:0:masters-1}"; do
    add_master "$name" || return
  done
  [ "$entrance" != broker ] || return 0
  ENDPOINTS=127.0.0.1:$grpc
  if [ "$entrance" = proxy ]; then
    printf '{"bindAddress":"127.0.0.1","grpcServerPort":%s,"remotingListenPort":%s}\n' "$grpc" $((grpc + 1)) >"$cluster_dir/proxy.json"
    start_node rmq proxy "$cluster_dir" "$cluster_dir/proxy.json" -n "$NAMESRV_ADDR"
    shape_pids+=("$started")
  fi
  await 240 "$started" listens "$grpc"
}

add_master() { # NAME
  local folder=$cluster_dir/$1
  local ns_port broker_port # free_ports must not change those of the cluster
  free_ports
  mkdir "$folder"
  sed -e "s/broker-a/$1/" -e "s|$cluster_dir/|$folder/|" -e "s/^listenPort=.*/listenPort=$broker_port/" \
    -e "s/^grpcServerPort=.*/grpcServerPort=$((broker_port + 2))/" "$cluster_dir/broker.properties" >"$folder/broker.properties"
  start_node rmq broker "$folder" "$folder/broker.properties" -n "$NAMESRV_ADDR"
  shape_pids+=("$started")
  MASTERS+=" 127.0.0.1:$broker_port"
  await 240 "$started" is_registered "$1"
}

is_registered() { [[ $(cluster_of "${NAMESRV_ADDR#*:}") == *"\"$1\""* ]]; }
