#!/bin/bash
# Measures what copies of messages cost, with a slave and in a group with failover; rmq beside Apache's broker.
#
#   replication.sh RMQ FIGURES [APACHE]
#
# RMQ      the rmq binary
# FIGURES  the load generator: the binary of the crate in figures/
# APACHE   class path of Apache's broker; without it rmq alone is measured
#
# SPAN     seconds of each figure; 6
# BEHIND   MiB a slave is behind when it is started to catch up; 1024
#
# A master alone, a SYNC_MASTER with one slave and a group of three get the same loads: one message at a time, then 4 connections
# with 64 messages in flight each. In between, the slave is stopped, BEHIND MiB are sent, and the slave is started again:
# seconds from its start, and from when its log begins to grow, until it has all.
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,15p' "$0" | sed 's/^# \{0,1\}//'; exit 2; }
rmq=$(realpath "$1") figures=$(realpath "$2") apache=${3-}
: "${SPAN:=6}" "${BEHIND:=1024}"
work=$(mktemp -d "${TMPDIR:-/tmp}/replication.XXXXXX")
pids=()
stop() { # PID...
  local pid
  for pid in "$@"; do
    kill "$pid" || true
    wait "$pid" || true
  done 2>/dev/null
}
end() { stop "${pids[@]}"; rm -rf "$work"; }
trap end EXIT

fail() { echo "replication.sh: $*" >&2; tail -n 5 "$work"/*/broker.log >&2; exit 1; }
listens() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }
await() { # SECONDS COMMAND...
  local end=$((SECONDS + $1))
  shift
  until "$@"; do
    [ "$SECONDS" -lt "$end" ] || fail "gave up waiting: $*"
    sleep 0.02
  done
}
log_end() { # PORT
  HOME=$work "$rmq" mqadmin brokerStatus -b "127.0.0.1:$1" -n "127.0.0.1:$ns" 2>/dev/null | awk '$1 == "commitLogMaxOffset" { print $NF }'
}
follows() { [ "$(log_end "$slave_port")" = "$(log_end "$master_port")" ]; }
grows() { [ "$(log_end "$slave_port" || true)" -gt "$1" ] 2>/dev/null; }
send() { "$figures" load send --address "127.0.0.1:$master_port" "$@" | tail -n 1; }
accepts() { [[ $(send --connections 1 --count 1 2>/dev/null) == *'"errors":0,'* ]]; }
has_leader() { # sets master_port
  master_port=$(HOME=$work "$rmq" mqadmin clusterList -n "127.0.0.1:$ns" 2>/dev/null | awk '$3 == "0" { sub(/.*:/, "", $4); print $4 }')
  [ -n "$master_port" ]
}
since() { awk -v from="$1" -v to="$EPOCHREALTIME" 'BEGIN { printf "%.2f", to - from }'; }
broker() { # KIND NAME PORT ROLE ID [SETTING]...: sets started
  local home=$work/$1-$2
  mkdir -p "$home"
  printf '%s\n' brokerClusterName=c brokerName=b "brokerId=$5" "brokerRole=$4" brokerIP1=127.0.0.1 brokerIP2=127.0.0.1 "namesrvAddr=127.0.0.1:$ns" \
    "listenPort=$3" diskMaxUsedSpaceRatio=95 "storePathRootDir=$home/store" "storePathCommitLog=$home/store/commitlog" \
    "haMasterAddress=127.0.0.1:$((master_port + 1))" "${@:6}" >"$home/broker.properties"
  if [ "$1" = rmq ]; then
    HOME=$home RMQ_RUN_DIR=$home/run "$rmq" broker -c "$home/broker.properties" >"$home/broker.log" 2>&1 &
  else
    java -Xms1g -Xmx1g -XX:MaxDirectMemorySize=4g --add-exports=java.base/jdk.internal.ref=ALL-UNNAMED --add-opens=java.base/sun.nio.ch=ALL-UNNAMED \
      --add-opens=java.base/java.nio=ALL-UNNAMED --add-opens=java.base/java.lang=ALL-UNNAMED --add-opens=java.base/java.util=ALL-UNNAMED \
      -Dio.netty.tryReflectionSetAccessible=true -Duser.home="$home" -Drocketmq.home.dir="$work" -cp "$apache" org.apache.rocketmq.broker.BrokerStartup \
      -c "$home/broker.properties" >"$home/broker.log" 2>&1 &
  fi
  started=$!
  pids+=("$started")
  await 60 listens "$3"
}

load() { # TITLE CONNECTIONS WINDOW BYTES
  sync -f "$work"
  printf '%-42s %s\n' "$1:" "$(send --connections "$2" --window "$3" --size "$4" --secs "$SPAN")"
}
loads() { # TITLE
  await 60 accepts
  load "warm-up" 4 64 128 >/dev/null
  load "$1, 1 KiB, one at a time" 1 1 1024
  load "$1, 128 B" 4 64 128
  load "$1, 1 KiB" 4 64 1024
}

alone() { # KIND
  master_port=$((20000 + RANDOM % 4000))
  broker "$1" alone "$master_port" ASYNC_MASTER 0
  loads "$1 alone"
  stop "$started"
}

group() { # KIND
  local port=$((24000 + RANDOM % 3900)) members=() id
  for id in 0 1 2; do
    broker "$1" "n$id" $((port + 10 * id)) ASYNC_MASTER 0 enableDLegerCommitLog=true dLegerGroup=b "dLegerSelfId=n$id" \
      "dLegerPeers=n0-127.0.0.1:$((port + 5));n1-127.0.0.1:$((port + 15));n2-127.0.0.1:$((port + 25))"
    members+=("$started")
  done
  await 60 has_leader
  loads "$1 group of 3"
  stop "${members[@]}"
}

pair() { # KIND
  local kind=$1 master slave before began
  master_port=$((12000 + RANDOM % 4000)) slave_port=$((16010 + RANDOM % 3900))
  broker "$kind" master "$master_port" SYNC_MASTER 0
  master=$started
  broker "$kind" slave "$slave_port" SLAVE 1
  slave=$started
  loads "$kind SYNC_MASTER"
  await 60 follows
  stop "$slave"
  before=$(log_end "$master_port")
  send --size 4096 --count $((BEHIND * 1048576 / 4200)) --secs 600 >/dev/null
  began=$EPOCHREALTIME
  broker "$kind" slave "$slave_port" SLAVE 1
  slave=$started
  await 120 grows "$before"
  local grew=$EPOCHREALTIME
  await 120 follows
  echo "$kind catches up $((($(log_end "$master_port") - before) >> 20)) MiB: $(since "$began") s from its start, $(since "$grew") s from its first new byte"
  stop "$slave" "$master"
}

mkdir "$work/conf"
echo '<configuration><root level="OFF"/></configuration>' >"$work/conf/logback_broker.xml" # Apache's broker does not start without
ns=$((28000 + RANDOM % 2000))
HOME=$work "$rmq" namesrv --port "$ns" --bind 127.0.0.1 >"$work/namesrv.log" 2>&1 &
pids+=($!)
await 10 listens "$ns"
for kind in rmq ${apache:+apache}; do
  for topology in alone pair group; do
    "$topology" "$kind"
    rm -rf "${work:?}/$kind"-*
  done
done
