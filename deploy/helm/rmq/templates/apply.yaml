{{- define "rmq.applyContainer" -}}
{{ include "rmq.containerSpec" . }}
env:
  - name: POD_NAMESPACE
    valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
  - {name: NAMESRV_ADDR, value: "{{ include "rmq.nameServers" . }}"}
  - {name: ROCKETMQ_HOME, value: /etc/rmq}
  - {name: XDG_STATE_HOME, value: /tmp}
resources:
  {{- toYaml .Values.apply.resources | nindent 2 }}
volumeMounts:
  {{- include "rmq.mounts" . | nindent 2 }}
  - name: file
    mountPath: /etc/rmq/apply
{{- end }}

{{- $apply := .Values.apply | default dict }}
{{- if and (not $apply.file) (or $apply.prune $apply.existingSecret) }}{{ fail "apply.prune and apply.existingSecret need apply.file" }}{{ end }}
{{- if $apply.file }}
{{- $name := printf "%s-apply" (include "rmq.name" .) }}
{{- $brokers := 0 }}
{{- range include "rmq.brokerSets" . | fromYamlArray }}{{ $brokers = add $brokers .replicas }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
    app.kubernetes.io/component: apply
data:
  cluster.yaml: {{ toJson $apply.file }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
    app.kubernetes.io/component: apply
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 3
  template:
    metadata:
      {{- include "rmq.podMetadata" (dict "root" . "labels" (dict "app.kubernetes.io/component" "apply")) | nindent 6 }}
    spec:
      {{- include "rmq.podSpec" . | nindent 6 }}
      restartPolicy: Never
      initContainers:
        # A broker that has not registered yet would not get the topics.
        - name: wait
          {{- include "rmq.applyContainer" . | nindent 10 }}
          args:
            - cluster
            - health
            - --wait=10m
            - --brokers={{ $brokers }}
            {{- if .Values.tls.enforcing }}
            - --ca=/etc/rmq/tls/ca.crt
            {{- end }}
      containers:
        - name: apply
          {{- include "rmq.applyContainer" . | nindent 10 }}
          args:
            - apply
            - --file=/etc/rmq/apply/cluster.yaml
            {{- if $apply.prune }}
            - --prune
            - --yes
            {{- end }}
            {{- if .Values.tls.enforcing }}
            - --ca=/etc/rmq/tls/ca.crt
            {{- end }}
          {{- with $apply.existingSecret }}
          envFrom:
            - secretRef: {name: {{ . }}}
          {{- end }}
      volumes:
        {{- include "rmq.volumes" . | nindent 8 }}
        - name: file
          configMap: {name: {{ $name }}}
{{- end }}
