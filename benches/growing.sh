#!/bin/bash
# Measures the time and the peak memory of joining and retiring, each with a small and a ten times larger job.
# Usage: benches/growing.sh RMQ_BINARY. Needs root and GNU time: the servers get a network of their own.
set -euo pipefail
binary=$(realpath "$1")
[ -n "${RMQ_IN_NETWORK:-}" ] || RMQ_IN_NETWORK=1 exec unshare --net "$0" "$binary"
ip link set lo up
export NAMESRV_ADDR=127.0.0.1:9876

work=
servers=()
stop() {
  [ -n "$work" ] || return 0
  kill "${servers[@]}"
  wait
  rm -rf "$work"
  work=
  servers=()
}
trap stop EXIT

rmq() { "$binary" "$@" >/dev/null 2>"$work/last" || { cat "$work/last" >&2; return 1; }; }
broker() { # NAME PORT
  "$binary" broker --bind 127.0.0.1 --advertise 127.0.0.1 --port "$2" --set "brokerName=$1" --set "storePathRootDir=$work/$1" \
    --set diskSpaceEnoughBytes=1000000000 --set timerMaxDelaySec=2592000 >"$work/$1.log" 2>&1 &
  servers+=($!)
  rmq cluster health --wait 1m --brokers $((${#servers[@]} - 1))
}
start() {
  stop
  work=$(mktemp -d)
  export HOME=$work XDG_STATE_HOME=$work RMQ_RUN_DIR=$work/run RMQ_CONFIG_DIR=$work/config
  "$binary" namesrv --bind 127.0.0.1 >"$work/namesrv.log" 2>&1 &
  servers+=($!)
  broker broker-a 10911
}
measure() { # WHAT COMMAND...
  /usr/bin/time -o "$work/time" -f '%e s, %M KiB' "$binary" "${@:2}" >/dev/null 2>"$work/last" || { cat "$work/last" >&2; return 1; }
  echo "$1: $(cat "$work/time")"
}

for topics in 500 5000; do
  start
  { echo topics:; seq -f '  T%g:' "$topics"; echo groups:; seq -f '  g%g:' "$topics"; } >"$work/cluster.yaml"
  rmq apply -f "$work/cluster.yaml"
  broker broker-b 10921
  measure "join with $topics topics and as many groups" broker join broker-b
done

for messages in 100000 1000000; do
  for kind in unread delayed; do
    start
    rmq topic create T
    rmq group create offline
    options=(--delay 7d)
    if [ $kind = unread ]; then
      options=(--batch 100)
      rmq offset reset offline T --new --to first --yes
    fi
    rmq produce T "$(printf '%0128d' 0)" --count "$messages" "${options[@]}"
    broker broker-b 10921
    rmq broker join broker-b
    measure "retire with $messages $kind messages" broker retire broker-a --move offline --idle 1ms --yes
    grep -q "Moved $messages " "$work/last"
  done
done
