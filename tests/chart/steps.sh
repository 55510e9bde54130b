# shellcheck shell=bash disable=SC2034,SC2154 # the variables are those of `lab`
# Scenarios of tests/chart/lab: a change that can strand messages works, or is refused with steps that work.

expect() { # DESCRIPTION EXPECTED FOUND
  [ "$2" = "$3" ] || { echo "not ok $1: expected '$2', found '$3'"; exit 1; }
  echo "ok $1"
}
change() { install --wait --timeout 10m --set brokers.drainSeconds=1 "$@"; }
refused() { # TEXT VALUE...
  if change "${@:2}" 2>"$work/refusal"; then echo "not ok: accepted ${*:2}"; exit 1; fi
  grep -qF -- "$1" "$work/refusal" || { cat "$work/refusal"; exit 1; }
  echo "ok refused: $1"
}
follow_steps() { grep '^  kubectl' "$work/refusal" | bash -e; }
healthy() { rmq cluster health --wait 5m --brokers "$1" >/dev/null; }
send() { seq 100 | k exec -i "$pod" -- rmq "${tls[@]}" produce "$1" >/dev/null; }
messages() { rmq message list "$1" --count 1000 -o jsonl | wc -l; }
of_pods() { k get pods -l "$1" -o "jsonpath={.items[*].$2}"; } # SELECTOR FIELD
topics() { # NAME...: prints the option for a cluster file
  { echo topics:; printf '  %s:\n' "$@"; } >"$work/cluster.yaml"
  echo "--set-file=apply.file=$work/cluster.yaml"
}

# Masters and slaves of the released chart: upgrade, rollback, scaling, larger volumes.
released() {
  local slaves=set=rmq-broker-slave1 brokers=app.kubernetes.io/component=broker before
  pod=rmq-broker-0
  remove
  git -C "$root" archive a200a84f deploy/helm | tar -x -C "$work"
  chart=$work/deploy/helm/rmq change --set brokers.mode=slaves,brokers.maxReplicas=3,apply.prune=true "$(topics Orders)"
  send Orders

  before=$(of_pods $slaves metadata.uid)
  local image=$image-next
  change
  expect "slaves stay while masters are replaced" "$before" "$(of_pods $slaves metadata.uid)"
  replace_slaves
  healthy 4
  expect "all brokers are upgraded" "$image $image $image $image" "$(of_pods $brokers 'spec.containers[0].image')"
  expect "the upgrade keeps the messages" 100 "$(messages Orders)"

  change "$(topics Orders Audit)"
  send Audit
  helm rollback rmq -n "$space" --wait
  expect "a rollback deletes no topic" 100 "$(messages Audit)"
  change
  expect "an upgrade prunes" Orders "$(rmq topic list -o name | grep -xE 'Orders|Audit')"

  k scale statefulset -l $brokers --replicas=3
  refused "set brokers.replicas=3"
  change --set brokers.replicas=3
  refused "broker retire broker-2" --set brokers.replicas=2
  follow_steps
  # With Helm 4, `kubectl scale` has become an owner of the number.
  local force=--force-conflicts
  [[ $(helm version --short) != v3* ]] || force=
  change --set brokers.replicas=2 ${force:+"$force"}
  k wait --for=delete pod/rmq-broker-2 pod/rmq-broker-slave1-2 --timeout 2m
  refused "other volumes" --set brokers.mode=failover

  before=$(of_pods $brokers metadata.uid)
  kubectl patch storageclass "$(k get pvc store-$pod -o 'jsonpath={.spec.storageClassName}')" -p '{"allowVolumeExpansion":true}'
  refused "cannot grow" --set brokers.persistence.size=20.5Gi
  follow_steps
  refused "set brokers.replicas=2" --set brokers.replicas=1
  change --set brokers.persistence.size=20.5Gi
  change
  expect "the claim has grown" 20992Mi "$(k get pvc store-$pod -o 'jsonpath={.spec.resources.requests.storage}')"
  expect "no broker has restarted" "$before" "$(of_pods $brokers metadata.uid)"
  expect "all messages are there" 100 "$(messages Orders)"
}

# A group of three grows to five and shrinks again.
members() {
  pod=rmq-broker-0-0
  remove
  change --set brokers.mode=failover,brokers.replicas=1 "$(topics Orders)"
  send Orders
  with_members 5
  refused "node remove broker-0 n4" --set brokers.copies=3
  follow_steps
  with_members 3
  with_members 5 # on the volumes of the removed members
}
with_members() { # COPIES
  change --set "brokers.copies=$1" --wait-for-jobs
  settled
  healthy "$1"
  expect "the group has $1 members" "$(seq -s, -f '"n%g"' 0 $(($1 - 1)))" \
    "$(rmq cluster list -o jsonl | sed -E 's/.*"members":\[([^]]*)\].*/\1/' | sort -u)"
  expect "all messages are there" 100 "$(messages Orders)"
}

# An upgrade while the first member of a group is down.
majority() {
  local others=(rmq-broker-0-1 rmq-broker-0-2) before
  pod=rmq-broker-0-1
  remove
  change --set brokers.mode=failover,brokers.replicas=1 "$(topics Orders)"
  k set image pod/rmq-broker-0-0 broker=missing:1
  k wait --for=condition=Ready=false --timeout 2m pod/rmq-broker-0-0
  before=$(k get pods "${others[@]}" -o 'jsonpath={.items[*].metadata.uid}')

  local image=$image-next
  refused "would lose its majority"
  follow_steps
  install --no-hooks
  send Orders
  expect "the other members keep running" "$before" "$(k get pods "${others[@]}" -o 'jsonpath={.items[*].metadata.uid}')"
  grep '^    kubectl' "$work/refusal" | bash -e
  settled
  healthy 3
  expect "all members are upgraded" "$image $image $image" "$(of_pods set=rmq-broker-0 'spec.containers[0].image')"
  expect "all messages are there" 100 "$(messages Orders)"
}

# A console with a password from the values can save its history and its record of changes.
console() {
  local address jar=$work/cookies
  pod=rmq-broker-0
  remove
  change --set brokers.replicas=1,console.adminPassword=made-up-password
  address=$(k get service rmq-console -o 'jsonpath={.spec.clusterIP}')
  local ask=(curl -s --noproxy '*' --connect-to "::$address:8080" -b "$jar" -c "$jar" -H 'Origin: http://rmq-console:8080' -o /dev/null -w '%{http_code}')
  local inside=(k exec deployment/rmq-console --)
  expect "the password is accepted" 303 "$("${ask[@]}" -d name=admin -d secret=made-up-password http://rmq-console:8080/sign-in)"
  expect "a topic is created" 200 "$("${ask[@]}" -d 'change=0&queues=3&topic=Made' http://rmq-console:8080/topics)"
  expect "the change is recorded" 1 "$("${inside[@]}" rmq console changes -o jsonl | grep -c Made)"
  # The console saves its history when it stops, and its folder outlives the container.
  "${inside[@]}" sh -c 'kill 1'
  k wait pod -l app.kubernetes.io/component=console '--for=jsonpath={.status.containerStatuses[0].restartCount}=1' --timeout 1m
  k wait pod -l app.kubernetes.io/component=console --for=condition=Ready --timeout 1m
  expect "the history is saved" 1 "$("${inside[@]}" ls -R /tmp/rmq | grep -c history)"
}

# Servers that verify the certificates of their clients.
certificates() {
  local use key settings=() new=(openssl req -x509 -newkey rsa:2048 -nodes)
  local tls=(--ca=/etc/rmq/tls/ca.crt --cert=/etc/rmq/client/tls.crt --cert-key=/etc/rmq/client/tls.key)
  pod=rmq-broker-0
  remove
  kubectl create namespace "$space"
  "${new[@]}" -subj /CN=ca -keyout "$work/ca.key" -out "$work/ca.crt" 2>/dev/null
  for use in server client; do
    "${new[@]}" -subj /CN=$use -keyout "$work/tls.key" -out "$work/tls.crt" -CA "$work/ca.crt" -CAkey "$work/ca.key" \
      -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=${use}Auth -addext "subjectAltName=DNS:*.$space.svc" 2>/dev/null
    k create secret generic $use --from-file="$work"/{tls.key,tls.crt,ca.crt}
  done
  for key in 'need\.client\.auth=require' authClient=true trustCertPath=/etc/rmq/tls/ca.crt; do
    settings+=(--set={brokers,namesrv}'.config.tls\.server\.'"$key")
  done
  change --set tls.existingSecret=server,tls.clientSecret=client,tls.enforcing=true "${settings[@]}" "$(topics Orders)"
  expect "the job has created the topic" Orders "$(rmq topic list -o name | grep -x Orders)"
  send Orders
  expect "messages arrive" 100 "$(messages Orders)"

  local scrape=(curl -sk --noproxy '*' -o /dev/null -w '%{http_code}' "https://$(k get pod $pod -o 'jsonpath={.status.podIP}'):10911/metrics")
  expect "metrics need a certificate" 000 "$("${scrape[@]}")"
  expect "the certificate of the monitor is accepted" 200 "$("${scrape[@]}" --cert "$work/tls.crt" --key "$work/tls.key")"
}

with_accounts() {
  kubectl create namespace "$space" >/dev/null
  k create secret generic accounts \
    --from-literal=tools.yml=$'accessKey: administrator\nsecretKey: made-up-secret' \
    --from-literal=plain_acl.yml='accounts:
  - {accessKey: administrator, secretKey: made-up-secret, admin: true}
  - {accessKey: shop-account, secretKey: shop-secret, defaultTopicPerm: PUB|SUB, defaultGroupPerm: SUB}' >/dev/null
}
exit_code() { if "$@" >/dev/null 2>&1; then echo 0; else echo $?; fi; }

# With accounts, the addresses for applications serve routes and messages, but no changes of name servers.
accounts() {
  local namesrv shop=(--access-key shop-account --secret-key shop-secret)
  pod=rmq-broker-0-0
  remove
  with_accounts
  change --set accounts.existingSecret=accounts,external.withoutAccounts=false,brokers.mode=pairs,brokers.replicas=1 "$(topics Orders)"
  healthy 2
  for namesrv in "rmq-namesrv.$space.svc:9876" "$node:30876"; do
    expect "an account sends through $namesrv" 0 "$(exit_code rmq produce Orders hello -n "$namesrv" "${shop[@]}")"
    expect "a wrong password does not" 6 "$(exit_code rmq produce Orders hello -n "$namesrv" "${shop[@]::3}" guessed)"
    expect "nobody changes the name server there" 6 "$(exit_code rmq kv put notes a b -n "$namesrv")"
  done
  expect "a pod of the release does" 0 "$(exit_code rmq kv put notes a b)"
  expect "the messages are stored" 2 "$(messages Orders)"
}

# A third broker joins by itself and is retired again, under the load of tests/outages/growing.sh.
growing() {
  local setting values=()
  pod=rmq-broker-0
  remove
  with_accounts
  for setting in "${GROWING_SETTINGS[@]}"; do values+=(--set-string "brokers.config.$setting"); done
  change --set accounts.existingSecret=accounts,external.enabled=false "${values[@]}"
  healthy 2
  write_hosts
  [ -d "$built/sdk" ] || copy_libraries "$root/tests/interop/sdk-java/pom.xml" "$built/sdk"
  grow_and_retire broker-2 "$built/sdk" "rmq-namesrv.$space.svc:9876" "rmq-broker-0.$space.svc:10911" \
    shop-account shop-secret "-Djdk.net.hosts.file=$work/hosts"
  loads=()
}
add_broker() {
  change --set brokers.replicas=3,external.enabled=false
  write_hosts
}
remove_broker() {
  k annotate pod rmq-broker-2 rmq/removable=true >/dev/null
  change --set brokers.replicas=2,external.enabled=false
  k wait --for=delete pod/rmq-broker-2 --timeout 2m >/dev/null
}
