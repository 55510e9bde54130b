{{- /*
Refuses an upgrade that would strand messages or stop a group, or that Kubernetes would reject halfway. Each guard compares
the values with the cluster, and returns nothing or the reason with the steps.
*/}}

{{- /*
A master or a member of a group is removed only if its pod has the annotation rmq/removable=true. Unlike a
value, this consent cannot outlast the pod.
*/}}
{{- define "rmq.guardBrokers" -}}
{{- $name := printf "%s-broker" (include "rmq.name" .root) -}}
{{- $brokers := .root.Values.brokers -}}
{{- $kubectl := printf "kubectl -n %s" .root.Release.Namespace -}}
{{- $rmq := include "rmq.exec" .root -}}

{{- /* A StatefulSet lacks a pod while it replaces it, and pods lack their StatefulSet while volumes grow. */ -}}
{{- $pods := dict -}}
{{- range $set, $found := .StatefulSet }}{{ range until (int $found.spec.replicas) }}{{ $_ := set $pods (printf "%s-%d" $set .) true }}{{ end }}{{ end -}}
{{- range $pod, $found := .Pod }}{{ if not $found.metadata.deletionTimestamp }}{{ $_ := set $pods $pod true }}{{ end }}{{ end -}}
{{- range $set := .sets }}{{ range until (int $set.replicas) }}{{ $_ := unset $pods (printf "%s-%d" $set.name .) }}{{ end }}{{ end -}}

{{- $removed := list }}{{ $steps := list }}{{ $replicas := 0 }}{{ $leavesGroup := false }}{{ $changesMode := false -}}
{{- range $pod := keys $pods | sortAlpha -}}
  {{- $suffix := trimPrefix (print $name "-") $pod -}}
  {{- if and (regexMatch "^[0-9]+(-[0-9]+)?$" $suffix) (ne (dig $pod "metadata" "annotations" "rmq/removable" "" $.Pod) "true") -}}
    {{- $removed = append $removed $pod -}}
    {{- $numbers := splitList "-" $suffix -}}
    {{- $broker := int (first $numbers) -}}
    {{- if ne (contains "-" $suffix) (not (empty (include "rmq.hasGroups" $.root))) -}}
      {{- $changesMode = true -}}
    {{- else if ge $broker (int $brokers.replicas) -}}
      {{- $replicas = max $replicas (add1 $broker) -}}
      {{- $steps = append $steps (printf "%s broker retire broker-%d --yes" $rmq $broker) -}}
    {{- else -}}
      {{- $leavesGroup = true -}}
      {{- $steps = append $steps (printf "%s cluster node remove broker-%d n%s" $rmq $broker (last $numbers)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- if $removed }}
This upgrade would remove {{ join ", " $removed }}.
{{- if $changesMode }}
With brokers.mode={{ $brokers.mode }}, the brokers get other volumes. To keep the messages, install a second release and copy them with `rmq mirror`.
{{- end }}
{{- if $replicas }}
Consumers cannot read the messages of a removed broker. To keep all brokers, set brokers.replicas={{ $replicas }}.
{{- end }}
{{- if $leavesGroup }}
A group counts a removed pod as a failed member. To keep all members, set brokers.copies=5.
{{- end }}
To remove the pods, run this and repeat the upgrade:
  {{- range uniq $steps }}
  {{ . }} &&
  {{- end }}
  {{ $kubectl }} annotate --overwrite pod {{ join " " $removed }} rmq/removable=true
{{- end }}
{{- end }}

{{- /* Pairs and groups of three have pods and volumes of the same names, but refuse each other's stores. */}}
{{- define "rmq.guardKindOfGroup" -}}
{{- $changed := list -}}
{{- range $set := .sets }}{{ with get $.StatefulSet $set.name -}}
  {{- $wasPair := has "enableControllerMode=true" (first .spec.template.spec.containers).args -}}
  {{- if and (include "rmq.hasGroups" $.root) (ne $wasPair (eq $.root.Values.brokers.mode "pairs")) -}}
    {{- $changed = append $changed $set.name -}}
  {{- end -}}
{{- end }}{{ end -}}

{{- if $changed }}
With brokers.mode={{ .root.Values.brokers.mode }}, {{ join ", " $changed }} cannot use the present volumes. To keep the messages, install a second release and copy them with `rmq mirror`.
{{- end }}
{{- end }}

{{- /* A quantity in bytes. Kubernetes rewrites quantities: 1.5Gi becomes 1536Mi, and 0.1Gi becomes 107374182400m. */}}
{{- define "rmq.bytes" -}}
{{- $number := regexFind "^[0-9.]+" . -}}
{{- $units := dict "m" 1e-3 "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 -}}
{{- mulf $number (get $units (trimPrefix $number .)) | ceil | int64 -}}
{{- end }}

{{- /* Kubernetes lets nobody change the volumeClaimTemplates of a StatefulSet, so the user deletes it and keeps its pods. */}}
{{- define "rmq.guardVolumes" -}}
{{- $wanted := .persistence -}}
{{- $kubectl := printf "kubectl -n %s" .root.Release.Namespace -}}
{{- $sets := list }}{{ $claims := list }}{{ $reason := "" -}}
{{- range $set := .sets }}{{ with get $.StatefulSet $set.name -}}
  {{- $claim := (.spec.volumeClaimTemplates | default (list dict) | first).spec -}}
  {{- $change := "" -}}
  {{- if ne (empty $claim) (empty $wanted.enabled) -}}
    {{- $change = "enabled changes: the pods would restart WITHOUT THEIR DATA. To accept that" -}}
  {{- else if $claim -}}
    {{- $size := $claim.resources.requests.storage -}}
    {{- $growth := sub (include "rmq.bytes" $wanted.size) (include "rmq.bytes" $size) -}}
    {{- if ne ($claim.storageClassName | default "") ($wanted.storageClass | default "") -}}
      {{- $change = "storageClass changes, but a volume keeps its class. To use the new class for new volumes only" -}}
    {{- else if lt $growth 0 -}}
      {{- $change = printf "size is less than %s, but a volume cannot shrink. To use the new size for new volumes only" $size -}}
    {{- else if gt $growth 0 -}}
      {{- $change = printf "size is more than %s, but Helm cannot grow volumes. If their storage class has allowVolumeExpansion" $size -}}
    {{- end -}}
    {{- if gt $growth 0 }}{{ range until (int .spec.replicas) }}{{ $claims = append $claims (printf "store-%s-%d" $set.name .) }}{{ end }}{{ end -}}
  {{- end -}}
  {{- if $change }}{{ $reason = $change }}{{ $sets = append $sets $set.name }}{{ end -}}
{{- end }}{{ end -}}

{{- if $sets }}
{{ .key }}.persistence.{{ $reason }}, run this and repeat the upgrade:
  {{- with $claims }}
  {{ $kubectl }} patch pvc {{ join " " . }} -p '{"spec":{"resources":{"requests":{"storage":"{{ $wanted.size }}"}}}}' &&
  {{- end }}
  {{ $kubectl }} delete statefulset {{ join " " $sets }} --cascade=orphan
{{- end }}
{{- end }}

{{- /*
The members of a group must start in parallel. Kubernetes then replaces them from the last to the first, and waits
only for those that it has replaced: a member that is down does not keep it from stopping a later one.
*/}}
{{- define "rmq.guardMajority" -}}
{{- $kubectl := printf "kubectl -n %s" .root.Release.Namespace -}}
{{- range $set := .sets }}{{ if include "rmq.hasGroups" $.root -}}
  {{- $live := (get $.StatefulSet $set.name | default dict).spec | default dict -}}
  {{- $members := min $set.replicas ($live.replicas | default $set.replicas) -}}
  {{- $down := list }}{{ $isAtRisk := false -}}
  {{- range until (int $members) -}}
    {{- $name := printf "%s-%d" $set.name . -}}
    {{- $pod := get $.Pod $name | default dict -}}
    {{- $isReady := false -}}
    {{- range dig "status" "conditions" list $pod }}{{ if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end }}{{ end -}}
    {{- if or (not $isReady) (dig "metadata" "deletionTimestamp" "" $pod) -}}
      {{- $down = append $down $name -}}
    {{- else if ge (len $down) (div $members 2) -}}
      {{- $isAtRisk = true -}}
    {{- end -}}
  {{- end -}}
  {{- if and $isAtRisk (ne (dig "updateStrategy" "type" "" $live) "OnDelete") }}
The group {{ $set.name }} would lose its majority: Kubernetes would stop another member while {{ join ", " $down }} is not ready.
Repeat the upgrade when all members are ready. If a member needs the new values to start, run this and repeat the upgrade:
  {{ $kubectl }} patch statefulset {{ $set.name }} -p '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}'
After that upgrade, this replaces that member first, and then the others:
    {{ $kubectl }} delete pod {{ join " " $down }} && {{ $kubectl }} wait --for=condition=Ready --timeout=10m pod {{ join " " $down }} &&
    {{ $kubectl }} patch statefulset {{ $set.name }} -p '{"spec":{"updateStrategy":{"type":"RollingUpdate"}}}'
  {{- end -}}
{{- end }}{{ end -}}
{{- end }}

{{- $brokers := dict "root" . "key" "brokers" "persistence" .Values.brokers.persistence "sets" (include "rmq.brokerSets" . | fromYamlArray) }}
{{- $namesrv := dict "root" . "key" "namesrv" "persistence" (include "rmq.namesrvPersistence" . | fromYaml) "sets" (list (dict "name" (printf "%s-namesrv" (include "rmq.name" .)))) }}
{{- $installed := include "rmq.installed" . | fromJson }}
{{- range list $brokers $namesrv }}{{ include "rmq.overlay" (list . $installed) }}{{ end }}
{{- with include "rmq.guardKindOfGroup" $brokers | default (print (include "rmq.guardBrokers" $brokers) (include "rmq.guardMajority" $brokers) (include "rmq.guardVolumes" $brokers) (include "rmq.guardVolumes" $namesrv)) }}
{{- fail (print "nothing was changed." .) }}
{{- end }}
