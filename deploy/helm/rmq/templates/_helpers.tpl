{{- define "rmq.name" -}}
{{- $name := .Release.Name -}}
{{- if not (contains .Chart.Name $name) }}{{ $name = printf "%s-%s" $name .Chart.Name }}{{ end -}}
{{- $name | trunc 35 | trimSuffix "-" -}}
{{- end }}

{{- define "rmq.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "rmq.labels" -}}
{{ include "rmq.selector" . }}
app.kubernetes.io/version: {{ .Values.image.tag | splitList "@" | first | default .Chart.AppVersion | replace "+" "_" | trunc 63 | trimAll "-_." | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- with .Values.labels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The digest can be given in image.digest, or after an @ in image.tag or image.repository. */}}
{{- define "rmq.image" -}}
{{- $image := .Values.image -}}
{{- $repository := splitList "@" $image.repository -}}
{{- $tag := splitList "@" $image.tag -}}
{{- $digests := concat (list $image.digest) (rest $tag) (rest $repository) | compact | uniq -}}
{{- if gt (len $digests) 1 }}{{ fail "image: the digests in digest, tag and repository differ" }}{{ end -}}
{{- $name := first $tag | default (ternary .Chart.AppVersion "" (empty $digests)) -}}
{{ first $repository }}{{ with $name }}:{{ . }}{{ end }}{{ range $digests }}@{{ . }}{{ end }}
{{- end }}

{{/* Addresses of all name servers, for pods with the variable POD_NAMESPACE. Each name server has its own service, whose address stays when the pod is replaced. */}}
{{- define "rmq.nameServers" -}}
{{- $name := include "rmq.name" . -}}
{{- range $i := until (int .Values.namesrv.replicas) }}{{ if $i }};{{ end }}{{ $name }}-namesrv-{{ $i }}.$(POD_NAMESPACE).svc:9876{{ end -}}
{{- end }}

{{/* Not empty if each broker name is a group that elects its leader. */}}
{{- define "rmq.hasGroups" -}}
{{- if has .Values.brokers.mode (list "failover" "pairs") }}true{{ end -}}
{{- end }}

{{/* Not empty if the brokers demand an account. */}}
{{- define "rmq.hasAccounts" -}}
{{- $config := .Values.brokers.config -}}
{{- $switches := list $config.aclEnable (ternary $config.authenticationEnabled $config.authorizationEnabled (hasKey $config "authenticationEnabled")) -}}
{{- if or .Values.accounts.existingSecret (has "true" (toStrings $switches)) }}true{{ end -}}
{{- end }}

{{/* The value of the key trustedNetworks, for pods with the variable POD_IP. */}}
{{- define "rmq.trustedNetworks" -}}
{{- prepend (.Values.trustedNetworks | default list) "near:$(POD_IP)" | join ";" -}}
{{- end }}

{{/* The persistence of the name servers, as a map. As witnesses of pairs, they must remember their votes. */}}
{{- define "rmq.namesrvPersistence" -}}
{{- $persistence := deepCopy .Values.namesrv.persistence -}}
{{- /* Kubernetes cannot add a volume to a StatefulSet, so one that has none keeps running without. */ -}}
{{- if not (kindIs "bool" $persistence.enabled) -}}
  {{- $installed := get (include "rmq.installed" . | fromJson).StatefulSet (printf "%s-namesrv" (include "rmq.name" .)) -}}
  {{- $_ := set $persistence "enabled" (or (empty $installed) (not (empty $installed.spec.volumeClaimTemplates))) -}}
{{- end -}}
{{- if eq .Values.brokers.mode "pairs" }}{{ $_ := set $persistence "enabled" true }}{{ end -}}
{{- toYaml $persistence -}}
{{- end }}

{{/* The StatefulSets of the brokers: name, number of pods, whether they are slaves, settings, and digits of the external port before the pod's number. */}}
{{- define "rmq.brokerSets" -}}
{{- $name := printf "%s-broker" (include "rmq.name" .) -}}
{{- $brokers := .Values.brokers -}}
{{- $replicas := int $brokers.replicas -}}
{{- $tens := div (int .Values.external.ports.brokers) 10 -}}
{{- $copies := int ($brokers.copies | default (get (dict "masters" 1 "slaves" 2 "pairs" 2 "failover" 3) $brokers.mode)) -}}
{{- if and (eq $brokers.mode "masters") (ne $copies 1) }}{{ fail "brokers.copies: with more than one copy, set brokers.mode to slaves, pairs or failover" }}{{ end -}}
{{- if and (eq $brokers.mode "slaves") (lt $copies 2) }}{{ fail "brokers.copies: brokers.mode=slaves needs at least 2" }}{{ end -}}
{{- if and (eq $brokers.mode "failover") (not (has $copies (list 3 5))) }}{{ fail "brokers.copies: brokers.mode=failover needs 3 or 5; brokers.mode=pairs fails over with 2" }}{{ end -}}
{{- if and (eq $brokers.mode "pairs") (ne $copies 2) }}{{ fail "brokers.copies: brokers.mode=pairs needs 2" }}{{ end -}}
{{- $sets := list -}}
{{- if include "rmq.hasGroups" . -}}
  {{- $controllers := include "rmq.nameServers" . | replace ":9876" ":9878" -}}
  {{- range $group := until $replicas -}}
    {{- $set := printf "%s-%d" $name $group -}}
    {{- $settings := dict "brokerName" (printf "broker-%d" $group) -}}
    {{- if eq $brokers.mode "pairs" -}}
      {{- $settings = merge $settings (dict "enableControllerMode" true "controllerAddr" $controllers "brokerElectionPriority" "$(POD_INDEX)") -}}
      {{- /* A member accepts calls only from the address of the other one, so this name must stand for the pod, not for its service. */ -}}
      {{- $_ := set $settings "brokerIP2" (printf "$(POD_NAME).%s.$(POD_NAMESPACE).svc" $name) -}}
    {{- else -}}
      {{- $peers := list -}}
      {{- range $i := until $copies }}{{ $peers = append $peers (printf "n%d-%s-%d.%s:40911" $i $set $i $name) }}{{ end -}}
      {{- $settings = merge $settings (dict "enableDLegerCommitLog" true "dLegerSelfId" "n$(POD_INDEX)" "dLegerPeers" (join ";" $peers)) -}}
    {{- end -}}
    {{- $settings = merge $settings (dict "groupAddress" (printf "%s.$(POD_NAMESPACE).svc:10911" $set) "groupListenPort" 10913) -}}
    {{- $sets = append $sets (dict "name" $set "replicas" $copies "services" $copies "settings" $settings "port" (add $tens $group)) -}}
  {{- end -}}
{{- else -}}
  {{- $services := max $replicas (int ($brokers.maxReplicas | default 0)) -}}
  {{- range $copy := until $copies -}}
    {{- $set := $name -}}
    {{- $settings := dict "brokerName" "broker-$(POD_INDEX)" -}}
    {{- if $copy -}}
      {{- $set = printf "%s-slave%d" $name $copy -}}
      {{- $settings = merge $settings (dict "brokerRole" "SLAVE" "brokerId" $copy) -}}
    {{- end -}}
    {{- $sets = append $sets (dict "name" $set "replicas" $replicas "services" $services "slaves" (gt $copy 0) "settings" $settings "port" (add $tens $copy)) -}}
  {{- end -}}
  {{- if and .Values.external.enabled (gt $services 10) }}{{ fail "external: at most 10 brokers can be reached from outside" }}{{ end -}}
{{- end -}}
{{- toYaml $sets -}}
{{- end }}

{{/* Copies the other maps of a list into the first; the last value of a key counts. `merge` would take false, 0 and "" for absent. */}}
{{- define "rmq.overlay" -}}
{{- range rest . }}{{ range $key, $value := . }}{{ $_ := set (first $) $key $value }}{{ end }}{{ end -}}
{{- end }}

{{/* `--set KEY=VALUE` for each setting. Helm reads large numbers as floating point. */}}
{{- define "rmq.settings" -}}
{{- range $key, $value := . }}
{{- if kindIs "float64" $value }}{{ if eq $value (floor $value) }}{{ $value = int64 $value }}{{ end }}{{ end }}
- --set
- {{ printf "%s=%v" $key $value | quote }}
{{- end }}
{{- end }}

{{/* The Secret with the certificate that brokers, jobs, the console and the monitor present to the servers, if any. */}}
{{- define "rmq.clientSecret" -}}
{{- $tls := .Values.tls -}}
{{- if $tls.clientSecret -}}
  {{- if not $tls.enforcing }}{{ fail "tls.clientSecret needs tls.enforcing" }}{{ end -}}
  {{- $tls.clientSecret -}}
{{- else if and $tls.enforcing (has "require" (pluck "tls.server.need.client.auth" .Values.brokers.config .Values.namesrv.config)) -}}
  {{- $tls.existingSecret -}}
{{- end -}}
{{- end }}

{{/* Options for TLS of an rmq command in a pod, as a list. */}}
{{- define "rmq.tlsOptions" -}}
{{- if .Values.tls.enforcing }}
- --ca=/etc/rmq/tls/ca.crt
{{- end }}
{{- if include "rmq.clientSecret" . }}
- --cert=/etc/rmq/client/tls.crt
- --cert-key=/etc/rmq/client/tls.key
{{- end }}
{{- end }}

{{/* The start of a command line that runs rmq in the first broker. */}}
{{- define "rmq.exec" -}}
kubectl -n {{ .Release.Namespace }} exec {{ (include "rmq.brokerSets" . | fromYamlArray | first).name }}-0 -- rmq
{{- range include "rmq.tlsOptions" . | fromYamlArray }} {{ . }}{{ end }}
{{- end }}

{{- define "rmq.brokerCount" -}}
{{- $count := 0 -}}
{{- range include "rmq.brokerSets" . | fromYamlArray }}{{ $count = add $count .replicas }}{{ end -}}
{{- $count -}}
{{- end }}

{{/* A container of a job, which runs rmq with `args`. Ends with its list of mounts. */}}
{{- define "rmq.jobContainer" -}}
{{ include "rmq.containerSpec" .root }}
args:
  {{- concat .args (include "rmq.tlsOptions" .root | fromYamlArray) | toYaml | nindent 2 }}
env:
  - name: POD_NAMESPACE
    valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
  - {name: NAMESRV_ADDR, value: "{{ include "rmq.nameServers" .root }}"}
  - {name: ROCKETMQ_HOME, value: /etc/rmq}
  - {name: XDG_STATE_HOME, value: /tmp}
resources:
  {{- toYaml (.root.Values.apply).resources | nindent 2 }}
volumeMounts:
  {{- include "rmq.mounts" .root | nindent 2 }}
{{- end }}

{{/* Settings for TLS, as a map. */}}
{{- define "rmq.tlsSettings" -}}
{{- if .Values.tls.existingSecret }}
tls.test.mode.enable: false
tls.server.certPath: /etc/rmq/tls/tls.crt
tls.server.keyPath: /etc/rmq/tls/tls.key
{{- if .Values.tls.enforcing }}
tls.server.mode: enforcing
tls.client.authServer: true
tls.client.trustCertPath: /etc/rmq/tls/ca.crt
{{- end }}
{{- if include "rmq.clientSecret" . }}
tls.client.certPath: /etc/rmq/client/tls.crt
tls.client.keyPath: /etc/rmq/client/tls.key
{{- end }}
{{- end }}
{{- end }}

{{- define "rmq.probes" -}}
{{- $check := dict "port" "client" -}}
{{- if .root.Values.tls.enforcing }}{{ $_ := set $check "scheme" "HTTPS" }}{{ end -}}
{{- $action := "httpGet" -}}
{{- $alive := merge (dict "path" "/healthz") $check -}}
{{- $ready := merge (dict "path" "/readyz") $check -}}
{{- if eq (get .config "tls.server.need.client.auth" | toString) "require" -}}
  {{- /* The kubelet has no certificate. */ -}}
  {{- $action = "tcpSocket" }}{{ $alive = dict "port" "client" }}{{ $ready = $alive -}}
{{- end -}}
{{- /* Checking a large store after a crash takes time. */}}
startupProbe:
  {{ $action }}: {{ toJson $alive }}
  periodSeconds: 1
  failureThreshold: 3600
livenessProbe:
  {{ $action }}: {{ toJson $alive }}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  {{ $action }}: {{ toJson $ready }}
  {{- with .delay }}
  initialDelaySeconds: {{ . }}
  {{- end }}
  periodSeconds: 2
  timeoutSeconds: 2
{{- end }}

{{- define "rmq.podMetadata" -}}
labels:
  {{- include "rmq.selector" .root | nindent 2 }}
  {{- toYaml .labels | nindent 2 }}
  {{- with .root.Values.labels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with .root.Values.podAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "rmq.podSpec" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end }}

{{- define "rmq.containerSpec" -}}
image: {{ include "rmq.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Volumes and mounts that name servers, brokers and the console share. */}}
{{- define "rmq.mounts" -}}
- name: tmp
  mountPath: /tmp
{{- if .Values.accounts.existingSecret }}
- name: accounts
  mountPath: /etc/rmq/conf
{{- end }}
{{- if .Values.tls.existingSecret }}
- name: tls
  mountPath: /etc/rmq/tls
{{- end }}
{{- if include "rmq.clientSecret" . }}
- name: client
  mountPath: /etc/rmq/client
{{- end }}
{{- end }}

{{- define "rmq.volumes" -}}
- name: tmp
  emptyDir: {}
{{- with .Values.accounts.existingSecret }}
- name: accounts
  secret: {secretName: {{ . }}}
{{- end }}
{{- with .Values.tls.existingSecret }}
- name: tls
  secret: {secretName: {{ . }}}
{{- end }}
{{- with include "rmq.clientSecret" . }}
- name: client
  secret: {secretName: {{ . }}}
{{- end }}
{{- end }}

{{/* `spec.volumeClaimTemplates` or, without persistence, nothing. */}}
{{- define "rmq.claim" -}}
{{- if .persistence.enabled }}
volumeClaimTemplates:
  - metadata:
      name: store
      labels:
        {{- include "rmq.selector" .root | nindent 8 }}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .persistence.storageClass }}
      storageClassName: {{ . }}
      {{- end }}
      resources: {requests: {storage: {{ .persistence.size }}}}
{{- end }}
{{- end }}

{{/* Lets Kubernetes evict only one of the selected pods at a time. */}}
{{- define "rmq.budget" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .name }}
  labels:
    {{- include "rmq.labels" .root | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "rmq.selector" .root | nindent 6 }}
      {{- toYaml .selector | nindent 6 }}
{{- end }}

{{/* A service for one pod. Its address stays when the pod is replaced, and also works before the pod is ready. */}}
{{- define "rmq.podService" -}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .pod }}
  labels:
    {{- include "rmq.labels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
spec:
  publishNotReadyAddresses: true
  selector:
    {{- include "rmq.selector" .root | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ .pod }}
  ports:
    {{- range $name, $port := .ports }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $port }}}
    {{- end }}
{{ end }}

{{/* A service for clients outside the cluster. */}}
{{- define "rmq.externalService" -}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}-external
  labels:
    {{- include "rmq.labels" .root | nindent 4 }}
    app.kubernetes.io/component: external
  {{- with .root.Values.external.annotations }}
  annotations:
    {{- toYaml . | replace "$(POD_NAME)" $.name | nindent 4 }}
  {{- end }}
spec:
  type: {{ .root.Values.external.type }}
  selector:
    {{- include "rmq.selector" .root | nindent 4 }}
    {{- toYaml .selector | nindent 4 }}
  ports:
    - {name: client, port: {{ .port }}, targetPort: {{ .targetPort }}{{ if eq .root.Values.external.type "NodePort" }}, nodePort: {{ .port }}{{ end }}}
{{ end }}

{{/* Keeps brokers on different nodes: first those that have the same messages, and the witnesses of pairs, then all. */}}
{{- define "rmq.brokerAffinity" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" -}}
{{- $all := merge (dict "app.kubernetes.io/component" "broker") (include "rmq.selector" .root | fromYaml) -}}
{{- $everyone := merge (dict "labelSelector" (dict "matchLabels" $all)) $term -}}
{{- $copies := deepCopy $everyone -}}
{{- if include "rmq.hasGroups" .root -}}
  {{- $_ := set $copies.labelSelector.matchLabels "set" .set.name -}}
{{- else if and (eq .root.Values.brokers.mode "slaves") (semverCompare ">=1.31-0" .root.Capabilities.KubeVersion.Version) -}}
  {{- $_ := set $copies "matchLabelKeys" (list "apps.kubernetes.io/pod-index") -}}
{{- end -}}
{{- $preferred := list (dict "weight" 10 "podAffinityTerm" $everyone) -}}
podAntiAffinity:
{{- if eq .root.Values.antiAffinity "required" }}
  requiredDuringSchedulingIgnoredDuringExecution:
    {{- toYaml (list $copies) | nindent 4 }}
{{- else if not (deepEqual $copies $everyone) }}
  {{- $preferred = prepend $preferred (dict "weight" 100 "podAffinityTerm" $copies) }}
{{- end }}
{{- if eq .root.Values.brokers.mode "pairs" }}
  {{- $witnesses := deepCopy $everyone }}
  {{- $_ := set $witnesses.labelSelector.matchLabels "app.kubernetes.io/component" "namesrv" }}
  {{- $preferred = append $preferred (dict "weight" 90 "podAffinityTerm" $witnesses) }}
{{- end }}
  {{- $zone := merge (dict "topologyKey" "topology.kubernetes.io/zone") (deepCopy $copies) }}
  {{- $preferred = append $preferred (dict "weight" 50 "podAffinityTerm" $zone) }}
  preferredDuringSchedulingIgnoredDuringExecution:
    {{- toYaml $preferred | nindent 4 }}
{{- end }}
