#!/usr/bin/env bash
# Runs rmq, and sends it SIGTERM when it prints that it is ready, or after 90 s without output.
# rmq replaces this process, so the snapshot has the exit code of rmq.
set -eu

copy_and_stop() {
    while IFS= read -r -t 90 line; do
        printf '%s\n' "$line"
        case $line in
            'rmq is ready on '* | 'Console of '* | *' startup successfully') break ;;
        esac
    done
    kill -TERM $$
    cat
}

# The log is left out, because its lines and their order depend on the machine.
drop_log() {
    grep -Ev '^[0-9-]+T[0-9:.]+Z +(INFO|WARN) '
}

exec "$RMQ_TEST_BINARY" "$@" > >(copy_and_stop | drop_log) 2>&1
