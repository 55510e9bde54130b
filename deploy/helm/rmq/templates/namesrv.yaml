{{- $name := printf "%s-namesrv" (include "rmq.name" .) }}
{{- $settings := dict }}
{{- if .Values.external.enabled }}{{ $_ := set $settings "otherListenPorts" 9877 }}{{ end }}
{{- $ports := dict "client" 9876 }}
{{- if eq .Values.brokers.mode "pairs" }}
{{- $_ := merge $settings (dict "enableControllerInNamesrv" true "controllerStorePath" "/home/rocketmq/namesrv/witnesses") }}
{{- $_ := set $ports "controller" 9878 }}
{{- end }}
{{- $persistence := include "rmq.namesrvPersistence" . | fromYaml }}
{{- $config := dict }}
{{- include "rmq.overlay" (list $config (include "rmq.tlsSettings" . | fromYaml) $settings .Values.namesrv.config) }}
# For clients: any name server that is ready
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
    app.kubernetes.io/component: namesrv
    monitor: "true"
spec:
  selector:
    {{- include "rmq.selector" . | nindent 4 }}
    app.kubernetes.io/component: namesrv
  ports:
    - {name: client, port: 9876, targetPort: client}
{{ range $i := until (int .Values.namesrv.replicas) }}
{{- include "rmq.podService" (dict "root" $ "component" "namesrv" "pod" (printf "%s-%d" $name $i) "ports" $ports) }}
{{- end }}
{{- if .Values.external.enabled }}
{{- include "rmq.externalService" (dict "root" . "name" $name "port" .Values.external.ports.namesrv "targetPort" "external" "selector" (dict "app.kubernetes.io/component" "namesrv")) }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
    app.kubernetes.io/component: namesrv
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.namesrv.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "rmq.selector" . | nindent 6 }}
      app.kubernetes.io/component: namesrv
  template:
    metadata:
      {{- include "rmq.podMetadata" (dict "root" . "labels" (dict "app.kubernetes.io/component" "namesrv")) | nindent 6 }}
    spec:
      {{- include "rmq.podSpec" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "rmq.selector" . | nindent 20 }}
                    app.kubernetes.io/component: namesrv
            {{- if eq .Values.brokers.mode "pairs" }}
            {{- /* A pair stops with a node that has its witness and one of its brokers. */}}
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "rmq.selector" . | nindent 20 }}
                    app.kubernetes.io/component: broker
            {{- end }}
      containers:
        - name: namesrv
          {{- include "rmq.containerSpec" . | nindent 10 }}
          args:
            - namesrv
            {{- with $config }}
            {{- include "rmq.settings" . | trim | nindent 12 }}
            {{- end }}
          env:
            - {name: XDG_STATE_HOME, value: /tmp}
          ports:
            - {name: client, containerPort: 9876}
            {{- with $ports.controller }}
            - {name: controller, containerPort: {{ . }}}
            {{- end }}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9877}
            {{- end }}
          {{- /* A new name server has no routes until the brokers have registered again. */}}
          {{- include "rmq.probes" (dict "root" . "config" $config "delay" 5) | nindent 10 }}
          resources:
            {{- toYaml .Values.namesrv.resources | nindent 12 }}
          volumeMounts:
            - name: store
              mountPath: /home/rocketmq/namesrv
            {{- include "rmq.mounts" . | nindent 12 }}
      volumes:
        {{- if not $persistence.enabled }}
        - name: store
          emptyDir: {}
        {{- end }}
        {{- include "rmq.volumes" . | nindent 8 }}
  {{- with include "rmq.claim" (dict "root" . "persistence" $persistence) | trim }}
  {{- . | nindent 2 }}
  {{- end }}
{{- include "rmq.budget" (dict "root" . "name" $name "selector" (dict "app.kubernetes.io/component" "namesrv")) }}
