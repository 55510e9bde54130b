# shellcheck shell=bash disable=SC2154 # `root` and `work` are set by the caller
# Two masters become three, and one is retired, while both Java clients send and consume. Two groups are
# offline, and timers wait for a week. Fails if a send fails, or a message is lost or reordered.
# The caller has the functions `rmq`, `add_broker` and `remove_broker`.

# The settings of all brokers.
GROWING_SETTINGS=(autoCreateTopicEnable=false autoCreateSubscriptionGroup=false timerMaxDelaySec=2592000)
export GROWING_SETTINGS

grow_and_retire() { # RETIRED_BROKER LIBRARIES NAMESRV GRPC_ENDPOINTS ACCESS_KEY SECRET_KEY [JVM OPTION]...
  local retired=$1 libraries=$2 clients=("${@:3:4}") options=("${@:7}") group began waiting
  rmq topic create plain4 plain5 ordered4 --queues 4 >/dev/null
  rmq topic create ordered5 --queues 4 --type fifo >/dev/null
  rmq topic create soon5 week5 --queues 4 --type delay >/dev/null
  for group in plain4 plain5 ordered4 soon5 offline4 offline5; do rmq group create $group >/dev/null; done
  rmq group create ordered5 --in-order true >/dev/null

  mkfifo "$work/commands"
  java -Xmx300m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 "-Duser.home=$work" --add-opens=java.base/java.nio=ALL-UNNAMED \
    "${options[@]}" -cp "$libraries/*" "$root/tests/outages/Growing.java" "${clients[@]}" \
    <"$work/commands" >"$work/clients.out" 2>"$work/clients.err" &
  local load=$!
  loads+=("$load")
  exec 3>"$work/commands"
  timeout 120 bash -c "until grep -q started '$work/clients.out'; do sleep 1; done" || { cat "$work/clients.err"; return 1; }
  sleep 35 # the groups have offsets in their retry topics
  echo leave >&3

  add_broker 3>&-
  sleep 40 # the clients use the new broker
  rmq topic status plain4

  # Ordered topics need a pause, in which their consumers finish.
  echo pause >&3
  began=$SECONDS
  rmq broker retire "$retired" --patience 5m --yes
  echo "retired in $((SECONDS - began)) s"
  remove_broker "$retired" 3>&-
  echo resume >&3
  sleep 15

  echo finish >&3
  exec 3>&-
  local status=0
  wait "$load" || status=1
  grep -E '^(plain|ordered|offline|soon|failed|timers)' "$work/clients.out"
  head -5 "$work/clients.err"
  waiting=$(rmq message waiting --list --count 1000000 -o jsonl | grep -c '"topic":"week5"')
  echo "timers that wait: $waiting"
  [ "timers: $waiting" = "$(grep ^timers "$work/clients.out")" ] && return $status
}
