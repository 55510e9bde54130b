# shellcheck shell=bash
# Sourced by .ci/run and .ci/full in the root of the checkout. Sets up the cache, and runs and times phases.
exec </dev/null

cache=${XDG_CACHE_HOME:-$HOME/.cache}/rmq
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$cache/target}
export CARGO_INCREMENTAL=0
# A test fails instead of being skipped if a program that it needs is missing.
export RMQ_TEST_NO_SKIP=1

mkdir -p "$cache"
exec 9>"$cache/lock"
flock -n 9 || { echo "Waiting for another check that uses $cache"; flock 9; }

# Cargo gives the crates of rmq the same hash in every checkout and only compares file times, so it could reuse the build of another checkout.
checkout=$(stat -c '%n %i %W' "$PWD"; cksum Cargo.toml Cargo.lock; rustc --version; echo "$CARGO_TARGET_DIR")
if [ "$checkout" != "$(cat "$cache/checkout" 2>/dev/null)" ]; then
  cargo clean --quiet --locked --workspace
  cargo clean --quiet --locked --workspace --release
  echo "$checkout" >"$cache/checkout"
fi

logs=$(mktemp -d)
table=
declare -A pids

finish() {
  local status=$?
  jobs -pr | xargs -r kill 2>/dev/null || true
  rm -rf "$logs"
  printf '\n%s%-18s %5d s\n' "$table" total "$SECONDS"
  exit "$status"
}
trap finish EXIT
trap 'exit 130' INT TERM

# Starts a command in the background, and stops it and its children after an hour.
start() { # NAME COMMAND...
  # Bash starts background commands with SIGINT ignored, but some tests send this signal.
  env --default-signal=INT,QUIT timeout --verbose -k 20 1h "${@:2}" 9>&- &
  pids[$1]=$!
}

# Waits for a command, adds the waiting time to the table, and returns the status of the command.
await() { # NAME
  local began=$SECONDS status=0 result=ok
  wait "${pids[$1]}" || status=$?
  [ "$status" = 0 ] || result="FAILED with status $status"
  [ ! -e "$logs/$1" ] || { echo "=== $1"; cat "$logs/$1"; result+=" (in the background)"; }
  table+=$(printf '%-18s %5d s  %s' "$1" $((SECONDS - began)) "$result")$'\n'
  return "$status"
}

# Runs a command and waits for it.
phase() { # NAME COMMAND...
  echo "=== $1: ${*:2}"
  start "$@"
  await "$1"
}

# Runs a command during the next phases. `await NAME` prints its output.
background() { # NAME COMMAND...
  start "$@" >"$logs/$1" 2>&1
}
