#!/bin/bash
# Measures the peak memory of a name server that is the witness of 50 pairs, also while all of them fail over and are alone.
# Usage: benches/witness.sh RMQ_BINARY. Needs root: the servers get namespaces of their own, and end with the script.
set -euo pipefail
binary=$(realpath "$1")
[ -n "${RMQ_IN_NETWORK:-}" ] || RMQ_IN_NETWORK=1 exec unshare --net --pid --kill-child --mount-proc "$0" "$binary"
ip link set lo up
pairs=50
work=$(mktemp -d)
mount -t tmpfs stores "$work"
trap 'umount --lazy "$work"; rmdir "$work"' EXIT
export NAMESRV_ADDR=127.0.0.1:9876 HOME=$work

"$binary" namesrv --bind 127.0.0.1 --set enableControllerInNamesrv=true >"$work/namesrv.log" 2>&1 &
namesrv=$!
report() { echo "$1: $(awk '/VmHWM/ {print $2}' "/proc/$namesrv/status") KiB"; }

leaders=()
for pair in $(seq $pairs); do
  for copy in 0 1; do
    "$binary" broker --bind 127.0.0.1 --port $((12000 + 20 * pair + 10 * copy)) --set "brokerName=broker-$pair" \
      --set brokerIP1=127.0.0.1 --set brokerIP2=127.0.0.1 --set "storePathRootDir=$work/$pair-$copy" \
      --set mappedFileSizeCommitLog=1048576 --set mappedFileSizeConsumeQueue=60000 --set maxHashSlotNum=1000 --set maxIndexNum=10000 \
      --set enableControllerMode=true --set controllerAddr=127.0.0.1:9878 --set "brokerElectionPriority=$copy" >"$work/$pair-$copy.log" 2>&1 &
    [ $copy = 1 ] || leaders+=($!)
  done
done
"$binary" cluster health --wait 2m --brokers $((2 * pairs)) >/dev/null
"$binary" topic create Load --queues 1 >/dev/null
report "$pairs whole pairs"

disown "${leaders[@]}"
kill -9 "${leaders[@]}"
sleep 5
seq 20000 | "$binary" produce Load >/dev/null
report "after $pairs failovers and 20,000 messages"
