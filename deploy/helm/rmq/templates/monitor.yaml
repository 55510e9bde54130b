{{- with .Values.monitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: {{ .kind }}
metadata:
  name: {{ include "rmq.name" $ }}
  labels:
    {{- include "rmq.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "rmq.selector" $ | nindent 6 }}
      {{- if eq .kind "ServiceMonitor" }}
      monitor: "true"
      {{- end }}
    {{- if eq .kind "PodMonitor" }}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [namesrv, broker, console]}
    {{- end }}
  {{ if eq .kind "PodMonitor" }}podMetricsEndpoints{{ else }}endpoints{{ end }}:
    - port: metrics
      path: /metrics
      interval: {{ .interval }}
    - port: client
      path: /metrics
      interval: {{ .interval }}
      # Brokers have the port above, which needs no account.
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], regex: namesrv}
      {{- if $.Values.tls.enforcing }}
      scheme: https
      tlsConfig:
        insecureSkipVerify: true
        {{- with include "rmq.clientSecret" $ }}
        cert: {secret: {name: {{ . }}, key: tls.crt}}
        keySecret: {name: {{ . }}, key: tls.key}
        {{- end }}
      {{- end }}
    {{- if .alerts }}
    {{- if not $.Values.console.enabled }}{{ fail "monitor.alerts needs console.enabled: the console examines the cluster" }}{{ end }}
    - port: findings
      path: /metrics
      interval: {{ .interval }}
      {{- $instance := printf "%s/%s" $.Release.Namespace (include "rmq.name" $) }}
      # The address of the pod would change with each restart.
      relabelings:
        - {action: replace, targetLabel: instance, replacement: {{ quote $instance }}}
      # The brokers report the lag themselves.
      metricRelabelings:
        - {action: keep, sourceLabels: [__name__], regex: rmq_doctor_.*}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "rmq.name" $ }}
  labels:
    {{- include "rmq.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $.Files.Get "alerts.yaml" | replace "instance!=\"\"" (printf "instance=%q" $instance) | fromYaml | toYaml | nindent 2 }}
    {{- end }}
{{- end }}
{{- end }}
