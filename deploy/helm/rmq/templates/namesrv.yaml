{{- $name := printf "%s-namesrv" (include "rmq.name" .) }}
{{- $settings := dict "trustedNetworks" (include "rmq.trustedNetworks" .) }}
{{- /* With accounts, applications get ports that serve only routes, and 9876 is for the pods of the release. */}}
{{- $hasAccounts := include "rmq.hasAccounts" . }}
{{- $others := list }}
{{- if $hasAccounts }}{{ $others = append $others 9875 }}{{ end }}
{{- if .Values.external.enabled }}{{ $others = append $others 9877 }}{{ end }}
{{- with $others }}{{ $_ := set $settings "otherListenPorts" (join ";" .) }}{{ end }}
{{- if $hasAccounts }}{{ $_ := set $settings "routesOnlyPorts" (join ";" $others) }}{{ end }}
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
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: XDG_STATE_HOME, value: /tmp}
          ports:
            {{- if $hasAccounts }}
            - {name: client, containerPort: 9875}
            - {name: release, containerPort: 9876}
            {{- else }}
            - {name: client, containerPort: 9876}
            {{- end }}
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
{{- if $hasAccounts }}
---
# Name servers and controllers know no accounts, so only the pods of this release may change them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "rmq.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "rmq.selector" . | nindent 6 }}
      app.kubernetes.io/component: namesrv
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "rmq.selector" . | nindent 14 }}
    - ports:
        - {port: client}
        {{- if .Values.external.enabled }}
        - {port: external}
        {{- end }}
{{- end }}
